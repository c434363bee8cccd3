/**
 * The API's service for sandboxes. A new sandbox goes to the scheduler. Requests for an existing
 * sandbox have been forwarded to its node before they come here, unless that node is absent.
 */
import {
  AppError,
  assertMayWorkIn,
  type EgressUpdate,
  type HttpRule,
  type RuleDialect,
  assertNetworkChange,
  originSnapshotId,
  splitName,
  isAppError,
  sandboxKeys,
  toSandboxInfo,
  withContainerSize,
  type RunSandboxRequest,
  type SandboxService,
  type SandboxInfo,
  assertLabelsKnown,
} from "../../../domain/index.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { planNetworks } from "../networks/network-starts.ts";
import type { Durability } from "../ownership/copies/durability.ts";
import { toOrder, type Moves } from "../ownership/moves/moves.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { Scheduler } from "../scheduler/start.ts";
import { EgressPolicies } from "../secrets/egress-policies.ts";
import { RequestLog } from "../secrets/request-log.ts";
import type { CleanupPlans } from "../volumes/cleanup-plans.ts";
import type { ContainerVolumes } from "./folder-volumes/container-volumes.ts";
import type { LocalStarts } from "./local-starts.ts";
import type { SandboxStarts } from "./starts.ts";

export interface SandboxServiceDeps extends NodeDeps<"records" | "nodes"> {
  readonly scheduler: Scheduler;
  readonly localStarts: Pick<LocalStarts, "fork" | "onMonitoredStart">;
  readonly starts: SandboxStarts;
  readonly containerVolumes: ContainerVolumes;
  readonly egress: Pick<EgressPolicies, "plan" | "planChange" | "refresh" | "check">;
  readonly requestLog: Pick<RequestLog, "list">;
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: Pick<SandboxRpc, "claimSandbox" | "list" | "listOwn" | "listSummaries">;
  readonly cleanupPlans: Pick<CleanupPlans, "awaitCleanup">;
  readonly moves: Pick<Moves, "moveSandbox">;
  readonly durability: Pick<Durability, "absentDeletions" | "lostSandboxes">;
  /** Warns of the options that an agent of that version ignores. */
  readonly withIgnoredOptions: (
    sandbox: SandboxInfo,
    request: RunSandboxRequest,
    agentVersion: string,
  ) => SandboxInfo;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/** A request without any field can only mean that no rules shall be left. */
const orReplace = <Change extends object>(change: Change): Change | { replace: true } =>
  Object.values(change).every((value) => value === undefined) ? { replace: true } : change;

function findDroppedRules({ rules }: EgressUpdate, dialect: RuleDialect | undefined) {
  if (rules === undefined) return undefined;
  // E2B's clients have no other way to stop a key from being sent.
  if (dialect === "e2b") return ({ headers }: HttpRule) => headers !== undefined;
  return rules.length === 0 ? () => true : undefined;
}

export function createSandboxService(deps: SandboxServiceDeps): SandboxService {
  const { containerVolumes, sandboxes, sandboxRpc, starts, refuseWhenDraining } = deps;
  const { nodes, scheduler, localStarts, moves } = deps;
  const { absentDeletions, lostSandboxes } = deps.durability;
  const get: SandboxService["get"] = (id, { all = false, unreachable = false } = {}) => {
    const absent = unreachable ? absentDeletions.findSandbox(id) : undefined;
    if (absent !== undefined) return { ...toSandboxInfo(absent), unreachable: true };
    // A project's callers also name an id with their project.
    const { project, name } = splitName(id);
    const found =
      sandboxes
        .list([name])
        .find((sandbox) => project === undefined || sandbox.project === project) ??
      sandboxes.find(id) ??
      (all ? sandboxes.findEnded(id) : undefined);
    if (found !== undefined) return found;
    throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(id)} not found`);
  };
  /**
   * Returns the sandbox after an operation. `delete_when` may be deleting the sandbox, which is then
   * briefly neither among the existing nor among the ended sandboxes.
   */
  const readAgain = (before: SandboxInfo): SandboxInfo =>
    sandboxes.list([before.sandbox_id])[0] ??
    sandboxes.findEnded(before.sandbox_id) ?? { ...before, status: "DELETED" };
  const applyEgress: Sandboxes["setEgress"] = async (id, plan) => {
    const changed = await sandboxes.setEgress(id, plan);
    await deps.egress.refresh(changed.sandbox_id);
    return changed;
  };
  return {
    ...sandboxes.lifecycle,
    get,
    listLocal(idOrName) {
      if (idOrName === undefined) return sandboxes.list();
      const found = sandboxes.find(idOrName);
      return found === undefined ? [] : [found];
    },
    async list(filter = {}) {
      if (filter.cluster === true || filter.node !== undefined) return sandboxRpc.list(filter);
      return sandboxRpc.listOwn(filter);
    },
    listSummaries: (filter) => sandboxRpc.listSummaries(filter),
    stats: (idOrName) => sandboxes.measure(idOrName),
    async run(given, context, options = {}) {
      const { request, preferredNode } = given.networks
        ? await planNetworks(deps, given, context)
        : { request: given };
      const sized = withContainerSize(request, () =>
        nodes.all().filter(({ healthy, drained }) => healthy && !drained),
      );
      const started = await scheduler.run(sized, context, { ...options, preferredNode });
      const node = nodes.get(started.node_id);
      if (node === undefined) return started;
      return deps.withIgnoredOptions(started, request, node.agent_version);
    },
    onMonitoredStart: (listener) => localStarts.onMonitoredStart(listener),
    awaitCleanup: deps.cleanupPlans.awaitCleanup,
    async delete(id, context, options) {
      const absent = absentDeletions.findSandbox(id);
      if (absent !== undefined) return absentDeletions.deleteSandbox(absent, context, options);
      const { actor, caller } = context;
      if (caller !== undefined) assertMayWorkIn(caller, get(id));
      // The role `use` can neither create nor delete volumes.
      await containerVolumes.remove(
        id,
        actor,
        caller?.role === "use" ? undefined : options?.volumes,
      );
    },
    async resume(id, request) {
      refuseWhenDraining();
      return starts.resume(get(id).sandbox_id, request);
    },
    async start(id, request) {
      refuseWhenDraining();
      const before = get(id);
      await containerVolumes.prepare(before.sandbox_id);
      await starts.start(before.sandbox_id, request);
      return readAgain(before);
    },
    async stop(id, request) {
      const before = get(id);
      await sandboxes.stop(before.sandbox_id, request);
      return readAgain(before);
    },
    async changeSettings(id, settings) {
      const { sandbox_id, name, project } = get(id);
      const keys = settings.name === name ? [] : sandboxKeys({ name: settings.name, project });
      const change = () => sandboxes.changeSettings(sandbox_id, settings);
      return sandboxRpc.claimSandbox(keys, change).catch((error: unknown) => {
        // A simultaneous request may have given this very sandbox the name.
        const isOwn = sandboxes.find(sandbox_id)?.name === settings.name;
        if (isOwn && isAppError(error, "sandbox_already_exists")) return change();
        throw error;
      });
    },
    async fork(id, request) {
      assertLabelsKnown(request.labels, () => nodes.all());
      return localStarts.fork(id, request);
    },
    move: (id, request, context) => moves.moveSandbox(id, toOrder(request, context)),
    recover: (id, request) => lostSandboxes.recover(id, request),
    setEgress(id, update, { caller }, dialect) {
      const drops = findDroppedRules(update, dialect);
      return applyEgress(id, (before, project) =>
        deps.egress.plan(before, orReplace(update), { project, role: caller?.role }, { drops }),
      );
    },
    changeEgress: (id, change, { caller }) =>
      applyEgress(id, (before, project) =>
        deps.egress.planChange(before, change, { project, role: caller?.role }),
      ),
    checkRequest: async (id, request) => deps.egress.check(get(id).sandbox_id, request),
    listRequests: async (id) => deps.requestLog.list(get(id, { all: true })),
    async setNetwork(id, change, { caller }, dialect) {
      assertNetworkChange(change);
      const base = dialect && deps.records.get("template", originSnapshotId(get(id)))?.request;
      const options = { base, extendsAllowList: dialect !== "e2b" };
      return sandboxes.setNetwork(id, { change: orReplace(change), caller, options });
    },
  };
}
