/** The rules for what a sandbox may reach: part of the request that started it. */
import {
  type Caller,
  type ChangeOptions,
  type ChangedEgress,
  type GuestSpec,
  type NetworkChange,
  type SandboxInfo,
  type SandboxRequest,
  type StoredEgress,
  FROZEN_NOTE,
  assertCapability,
  describeEgress,
  limitsWarning,
  networkWarning,
  withOwnRules,
  findRemovedEgress,
  findSuspendedRules,
  hasProcess,
  isAppError,
  withTimeLimit,
} from "../../../../domain/index.ts";
import { toNodeGuest, toRestrictedGuest } from "../../deps/node-guest.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

const TRUST_MS = 20_000;

/** Describes the network in a sandbox's view, and what this node does not enforce. */
export function networkFacts(
  spec: SandboxRequest,
  { driver, isolateGuests }: SandboxContext,
): Pick<SandboxInfo, "network" | "inherited_network" | "suspended_network" | "egress" | "warning"> {
  const { cube_network_config: network, inherited_network = [], limits, egress } = spec;
  const warning = [
    networkWarning(network, driver, isolateGuests),
    limitsWarning(limits, driver.name, driver.isolation?.()),
  ]
    .filter((text) => text !== "")
    .join("; ");
  return {
    network,
    suspended_network: findSuspendedRules(spec),
    egress: egress && describeEgress(egress),
    inherited_network: inherited_network.length === 0 ? undefined : inherited_network,
    warning: warning === "" ? undefined : warning,
  };
}

interface NetworkOrder {
  readonly change: NetworkChange;
  readonly caller?: Caller;
  readonly options?: ChangeOptions;
}

/**
 * Changes the rules of a running sandbox. They are stored first, so that a rollback or a snapshot
 * after a crash does not bring back the old ones.
 * @throws AppError driver_unsupported, sandbox_unavailable; the old rules then stay
 */
export function changeNetwork(
  context: SandboxContext,
  sandbox: Sandbox,
  { change, caller, options }: NetworkOrder,
): Promise<SandboxInfo> {
  const { driver } = context;
  const spec = withOwnRules(sandbox.requireRunning().spec, change, caller, options);
  assertCapability(driver, "networkRules");
  const apply = async () =>
    driver.setNetwork(sandbox.id, toRestrictedGuest(context, spec, sandbox.info));
  return sandbox.reconfigure(spec, networkFacts(spec, context), apply);
}

/** A sandbox in any state, for the holder of its lock. */
export interface LockedAccess {
  readonly info: SandboxInfo;
  readonly spec: SandboxRequest;
  /** Stores a request with other rules. A guest without a process gets them when it runs again. */
  readonly store: (spec: SandboxRequest, fields?: Partial<SandboxInfo>) => Promise<void>;
}

export const toLockedAccess = (context: SandboxContext, sandbox: Sandbox): LockedAccess => ({
  info: sandbox.info,
  spec: sandbox.requireSpec(),
  async store(spec, fields) {
    const before = sandbox.requireSpec().cube_network_config;
    await sandbox.reconfigure(spec, { ...networkFacts(spec, context), ...fields }, async () => {
      if (!hasProcess(sandbox.info) || spec.cube_network_config === before) return;
      await context.driver
        .setNetwork(sandbox.id, toRestrictedGuest(context, spec, sandbox.info))
        .catch((error: unknown) => {
          // The guest has just ended.
          if (!isAppError(error, "sandbox_not_found")) throw error;
        });
    });
  },
});

/**
 * Gives a running guest the certificates of its project and its node. A failure affects only that
 * guest's own requests.
 */
export async function installGuestTrust(
  { driver, clock, log }: SandboxContext,
  id: string,
  { trust }: GuestSpec,
): Promise<void> {
  if (trust === undefined) return;
  const installing = driver.guest(id).then((guest) => guest.installTrust(trust, { onDisk: true }));
  const toError = () => new Error("the guest does not respond");
  await withTimeLimit(installing, { clock, ms: TRUST_MS, toError }).catch((err: unknown) =>
    log.warn("a guest did not take its certificate authority", { sandbox_id: id, err }),
  );
}

/** Like `changeNetwork`, for HTTP rules and the upstream proxy. */
export async function changeEgress(
  context: SandboxContext,
  sandbox: Sandbox,
  plan: (before: StoredEgress | undefined, project: string | undefined) => Promise<StoredEgress>,
): Promise<ChangedEgress> {
  const { info, spec: before } = sandbox.requireRunning();
  const spec = { ...before, egress: await plan(before.egress, info.project) };
  const guest = toNodeGuest(context, spec, info);
  await installGuestTrust(context, sandbox.id, guest);
  const changed = await sandbox.reconfigure(spec, networkFacts(spec, context), () =>
    context.driver.setNetwork(sandbox.id, guest),
  );
  return { ...changed, removed: findRemovedEgress(before.egress, spec.egress) };
}

/** Gives a new filter to each sandbox that the driver lists as unfiltered. */
export function watchFilters(context: SandboxContext): WorkQueue {
  const { queues, registry, driver, log } = context;
  const repair = async ({ id, state, info, row: { spec } }: Sandbox): Promise<void> => {
    if (state.kind !== "running" || spec === undefined) return;
    // A frozen guest needs a filter to get its ports back.
    if (info.note !== undefined && info.note !== FROZEN_NOTE) return;
    await driver.setNetwork(id, toRestrictedGuest(context, spec, info));
    log.info("a sandbox has a new network filter", { sandbox_id: id });
  };
  const list = () => driver.listUnfiltered?.() ?? [];
  const isDue = (id: string) => list().includes(id);
  const run = (id: string) => {
    const sandbox = registry.get(id);
    return sandbox?.lock("update", () => repair(sandbox));
  };
  const findProject = (id: string) => registry.get(id)?.info.project;
  return queues
    .create({ name: "sandbox-filters", concurrency: 4, findProject, list, isDue, run })
    .start();
}
