/** Brings the sandboxes of this node in line with the policies of their projects. */
import { isDeepStrictEqual } from "node:util";
import {
  type ProjectPolicy,
  SANDBOX_STATES,
  type SandboxInfo,
  type SandboxRequest,
  hasHadPolicy,
  isAppError,
  lowerLimits,
  toGuestNetwork,
  toGuestSpec,
} from "../../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../../system/work/work-queue.ts";
import { type GuestOwner, findPolicy, updateGuest } from "../../deps/guest-policy.ts";
import { toRestrictedGuest } from "../../deps/node-guest.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Describes the effect of the present policy in a sandbox's view. */
export function policyFacts(
  context: SandboxContext,
  spec: SandboxRequest,
  owner: GuestOwner,
): Pick<SandboxInfo, "limits" | "requested_limits" | "project_policy"> {
  const project_policy = findPolicy(context, owner);
  const limits = lowerLimits(spec.limits, project_policy);
  const requested_limits = limits === spec.limits ? undefined : (spec.limits ?? {});
  return { limits, requested_limits, project_policy };
}

/** A guest whose driver cannot enforce the policy loses its network instead. */
export async function applyPolicy(context: SandboxContext, sandbox: Sandbox): Promise<void> {
  const { driver } = context;
  const spec = sandbox.requireSpec();
  try {
    await updateGuest(driver, sandbox.id, toRestrictedGuest(context, spec, sandbox.info));
  } catch (error) {
    if (isAppError(error, "driver_unsupported") && driver.capabilities.networkRules) {
      const closed = toGuestNetwork({ allow_internet_access: false }, context.isolateGuests);
      await driver.setNetwork(sandbox.id, { ...toGuestSpec(spec), ...closed });
    }
    throw error;
  }
}

export function watchPolicies(context: SandboxContext): WorkQueue {
  const { queues, registry, projects } = context;
  /**
   * Sandboxes whose guest may have another policy than their view shows, because the policy has
   * changed during an operation or around a crash. Only the update of a running guest ends that.
   */
  const inDoubt = new WeakSet(
    registry.all().filter(({ info }) => hasHadPolicy(projects?.find(info.project ?? ""))),
  );
  /** By project, so that a change of its other settings causes no work. */
  const known = new Map<string, ProjectPolicy | undefined>();

  const isOutdated = (sandbox: Sandbox | undefined): boolean => {
    if (sandbox?.info.project === undefined) return false;
    const { info, state } = sandbox;
    if (state.kind === "running" && inDoubt.has(sandbox)) return true;
    // A leaving sandbox may have a process, and is checked again if it stays.
    if (state.kind === "leaving" || !SANDBOX_STATES[state.kind].accepts.includes("update"))
      return false;
    return !isDeepStrictEqual(findPolicy(context, info), info.project_policy);
  };
  const update = async (sandbox: Sandbox): Promise<void> => {
    if (!isOutdated(sandbox)) return;
    const fields = policyFacts(context, sandbox.requireSpec(), sandbox.info);
    if (sandbox.state.kind === "running") {
      inDoubt.delete(sandbox);
      await applyPolicy(context, sandbox).catch((error: unknown) => {
        inDoubt.add(sandbox);
        throw error;
      });
    }
    await sandbox.record({ type: "update", fields });
  };
  const onChange = (project: string): void => {
    if (!hasHadPolicy(projects?.find(project))) return queue.addAll();
    const policy = findPolicy(context, { project });
    if (known.has(project) && isDeepStrictEqual(known.get(project), policy)) return;
    known.set(project, policy);
    for (const sandbox of registry.all()) {
      if (sandbox.info.project !== project) continue;
      inDoubt.add(sandbox);
      queue.hurry(sandbox.id);
    }
  };
  const queue: WorkQueue = queues.create({
    name: "sandbox-policies",
    // A run may wait long for its sandbox's lock, and must not delay the other sandboxes.
    concurrency: Infinity,
    retry: RETRY.bulk,
    watch: () => (projects ? [projects.onChange(onChange)] : []),
    list: () => registry.all().map(({ id }) => id),
    isDue: (id) => isOutdated(registry.get(id)),
    run(id) {
      const sandbox = registry.get(id);
      return sandbox?.lock("update", () => update(sandbox));
    },
  });
  registry.follow((sandbox) => {
    if (isOutdated(sandbox)) queue.add(sandbox.id);
  });
  return queue.start();
}
