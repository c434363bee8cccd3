/**
 * Pauses or deletes sandboxes when their time is over. A deadline is stored as wall-clock time, but
 * measured by the monotonic clock, so that a host whose clock is set ends no sandbox too early.
 * A use moves no timer: when the timer of an idle timeout fires, it is set again for the time left.
 */
import {
  assertTimeoutAllowed,
  durationText,
  endAfter,
  errorText,
  findDeadline,
  findDeletionAt,
  isAppError,
  isListed,
  timestampNow,
  withTimeLimits,
  pickFields,
  timeoutFields,
  withoutTimeLimits,
  withoutUndefined,
  type SandboxInfo,
  type SandboxTimeoutRequest,
  assertTimeoutChangeable,
} from "../../../../domain/index.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import { deleteSandbox } from "../operations/deletion.ts";
import { pauseLocally } from "../operations/pause.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Timers of the host cannot be longer than 24 days. */
const MAX_TIMER_MS = 24 * 60 * 60_000;
const LIMIT_FIELDS = ["end_at", "paused_until", "running_since"] as const;

/** Adds the end by the idle timeout, which changes with each use and is therefore not stored. */
export function withIdleEnd(
  { clock }: Pick<SandboxContext, "clock">,
  { idleLeftMs }: Sandbox,
  info: SandboxInfo,
): SandboxInfo {
  if (idleLeftMs === Infinity) return info;
  return { ...info, idle_end_at: endAfter(clock.now(), idleLeftMs / 1_000) };
}

/** Connections to exposed ports do not pass the daemon, which has to ask for them. */
export async function notePortUse(
  { driver }: Pick<SandboxContext, "driver">,
  { id, info, idleTimer }: Sandbox,
): Promise<void> {
  if (info.idle_timeout_s === undefined || Object.keys(info.ports).length === 0) return;
  // A guest that does not respond serves nobody.
  const unusedMs = await driver.sleep?.readPortsUnusedMs?.(id).catch(() => undefined);
  idleTimer.noteEarlierUse(unusedMs ?? Infinity);
}

export async function changeTimeout(
  context: SandboxContext,
  sandbox: Sandbox,
  request: SandboxTimeoutRequest,
): Promise<SandboxInfo> {
  const { admission, clock } = context;
  const { info } = sandbox;
  assertTimeoutChangeable(info);
  // An idle timeout promises no lifetime, so it cannot conflict with the project's limit.
  if (request.idle !== true) assertTimeoutAllowed(info, admission.limits(info), request.timeout_s);
  const fields = {
    ...timeoutFields(info, request, clock.now()),
    shutdown_pause:
      info.shutdown_pause &&
      pickFields(info.shutdown_pause, ["for_move", "for_suspension", "was_asleep"]),
  };
  const changed = await sandbox.commit({ type: "update", fields });
  sandbox.idleTimer.restart();
  return withIdleEnd(context, sandbox, changed);
}

export function changeDeleteAfter(
  { clock }: SandboxContext,
  sandbox: Sandbox,
  seconds: number | undefined,
): Promise<SandboxInfo> {
  const delete_after_set_at = seconds === undefined ? undefined : timestampNow(clock);
  return sandbox.commit({
    type: "update",
    fields: { delete_after_s: seconds, delete_after_set_at },
  });
}

/** Gives the sandboxes of projects the deadlines that follow from the current limits. */
export async function applyLimits({ registry, admission, clock }: SandboxContext): Promise<void> {
  for (const sandbox of registry.listed()) {
    const { info, operation } = sandbox;
    // A busy sandbox is left to the next pass, so that its operation delays no other sandbox.
    if (info.project === undefined || operation !== undefined) continue;
    const limits = admission.limits(info);
    if (sandbox.fitsLimits?.info === info && sandbox.fitsLimits.limits === limits) continue;
    const limited = withTimeLimits(info, limits, clock.now());
    if (LIMIT_FIELDS.every((at) => limited[at] === info[at])) sandbox.fitsLimits = { info, limits };
    else await sandbox.run("update", () => sandbox.record({ type: "update", fields: {} }));
  }
}

export function watchDeadlines(context: SandboxContext): WorkQueue {
  const { registry, clock } = context;
  const fixedLeftMs = ({ deadline }: Sandbox) =>
    (deadline?.monotonic ?? Infinity) - clock.monotonic();
  const leftMs = (sandbox: Sandbox | undefined) =>
    sandbox === undefined ||
    !isListed(sandbox.state) ||
    context.projectSuspensions?.holds(sandbox.info) === true
      ? Infinity
      : Math.min(fixedLeftMs(sandbox), sandbox.idleLeftMs);
  const plan = (sandbox: Sandbox): void => {
    if (leftMs(sandbox) === Infinity) return;
    queue.addAfter(Math.max(0, Math.min(leftMs(sandbox), MAX_TIMER_MS)), sandbox.id);
  };
  const queue = context.queues.create({
    name: "sandbox-timeouts",
    concurrency: Infinity,
    retry: { firstMs: 10_000, maxMs: 10_000 },
    isDue: (id) => leftMs(registry.get(id)) !== Infinity,
    async run(id) {
      const sandbox = registry.get(id);
      if (sandbox === undefined) return;
      // The project may have been suspended while this node was away.
      if (sandbox.info.project !== undefined) await context.awaitChanges?.();
      if (sandbox.idleLeftMs <= 0) await notePortUse(context, sandbox);
      // This check needs no lock. With the lock held, requests would assume that a pause is under
      // way.
      if (leftMs(sandbox) > 0) return plan(sandbox);
      // The timeout may be extended during the wait for the lock.
      return sandbox.run(pausesAtEnd(sandbox.info) ? "pause" : "delete", async (signal) => {
        if (leftMs(sandbox) > 0) plan(sandbox);
        else await expire(context, sandbox, { signal, isIdle: fixedLeftMs(sandbox) > 0 });
      });
    },
  });
  queue.start();
  registry.follow((sandbox) => {
    const { id, info, state, deadline } = sandbox;
    const at = isListed(state) ? findDeadline(info) : undefined;
    if (at !== deadline?.at) {
      const monotonic = clock.monotonic() + Date.parse(at ?? "") - clock.now();
      sandbox.deadline = Number.isNaN(monotonic) ? undefined : { at, monotonic };
      queue.forget(id);
    }
    plan(sandbox);
  });
  return queue;
}

const pausesAtEnd = (info: SandboxInfo): boolean =>
  info.status !== "PAUSED" && info.on_timeout === "pause" && findDeletionAt(info) === undefined;

async function expire(
  context: SandboxContext,
  sandbox: Sandbox,
  { signal, isIdle }: { readonly signal: AbortSignal; readonly isIdle: boolean },
) {
  const { clock, log, admission } = context;
  const { info } = sandbox;
  const { sandbox_id, status, project = "", delete_after_s } = info;
  const remove = (detail: string | undefined) => {
    const end = { reason: "timed_out", detail, at: timestampNow(clock) } as const;
    return deleteSandbox(context, sandbox, withoutUndefined(end));
  };
  const action = pausesAtEnd(info) ? "pause" : "delete";
  if (action === "pause" && status !== "RUNNING") return;
  const isLimited = !isIdle && info.requested_end_at !== undefined;
  const limit = status === "PAUSED" ? "max_paused_s" : isLimited ? "max_lifetime_s" : undefined;
  const detail = isIdle
    ? `not used for ${durationText(info.idle_timeout_s ?? 0)}`
    : sandbox.deadline?.at === findDeletionAt(info)
      ? `${status.toLowerCase()} for ${durationText(delete_after_s ?? 0)}`
      : limit && `by ${limit} of project ${project}`;
  log.info("the sandbox has timed out", { sandbox_id, action, detail });
  if (action === "delete") return remove(detail);
  try {
    await pauseLocally(context, sandbox, info.timeout_pause_mode, signal);
  } catch (error) {
    if (context.projectSuspensions?.holds(sandbox.info) === true) throw error;
    // A pause that keeps failing must not keep the sandbox longer than one that has succeeded.
    const lateMs = clock.monotonic() - (sandbox.deadline?.monotonic ?? Infinity);
    if (!signal.aborted && lateMs >= (delete_after_s ?? Infinity) * 1_000)
      return remove(`it could not be paused: ${errorText(error)}`);
    // If the disk quota prevents the pause, the sandbox keeps running until its lifetime ends.
    const endless = { ...withoutTimeLimits(info), end_at: undefined };
    const { end_at } = withTimeLimits(endless, admission.limits(info), clock.now());
    const isOver = isLimited || (end_at !== undefined && Date.parse(end_at) <= clock.now());
    if (!isOver || !isAppError(error, "quota_exceeded")) throw error;
    await remove(`by max_lifetime_s, and it could not be paused: ${error.message}`);
  }
}
