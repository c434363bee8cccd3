/** Keeps a guest that never becomes ready from delaying its project's new policy or suspension. */
import { suspendedError, type GuestSpec, type Clock } from "../../../domain/index.ts";
import { watchPolicy, type GuestOwner, type GuestPolicyDeps } from "./guest-policy.ts";
import type { NodeDeps } from "./node-deps.ts";

/** Time in which the start of a suspended project's guest may still end, so that a pause keeps its work. */
const SUSPENDED_START_MS = 8_000;

interface ProjectStart {
  readonly id: string;
  readonly owner: GuestOwner;
  readonly signal: AbortSignal;
  /** Returns the guest under the present policy. */
  readonly toGuest: () => GuestSpec;
}

/**
 * Runs the start of a guest that is kept. A new policy reaches the guest at once, and a suspension
 * ends the wait for its readiness.
 * @param start calls the driver before any wait
 * @throws AppError project_suspended; why a new policy could not be applied
 */
export async function followProject<T>(
  deps: GuestPolicyDeps & NodeDeps<"clock" | "projectSuspensions">,
  { id, owner, signal, toGuest }: ProjectStart,
  start: (guest: GuestSpec, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { driver, clock, projectSuspensions } = deps;
  if (owner.project === undefined) return start(toGuest(), signal);
  projectSuspensions?.assertActive(owner);
  const failed = new AbortController();
  const fail = (error: unknown) => failed.abort(error);
  const applyPolicy = async () => driver.changeStart?.(id, { guest: toGuest() });
  const unwatch = watchPolicy(deps, owner, () => void applyPolicy().catch(fail));
  let timer: ReturnType<Clock["after"]> | undefined;
  const unsubscribe = projectSuspensions?.onChange(() => {
    if (!projectSuspensions.isSuspended(owner)) {
      timer?.cancel();
      timer = undefined;
    } else if (timer === undefined) {
      timer = clock.after(SUSPENDED_START_MS, () => fail(suspendedError(owner.project)));
      driver.changeStart?.(id, { skipsReadiness: true }).catch(fail);
    }
  });
  try {
    return await start(toGuest(), AbortSignal.any([signal, failed.signal]));
  } finally {
    timer?.cancel();
    unsubscribe?.();
    unwatch();
  }
}

/**
 * Runs a boot whose guest works only on copies, and begins it again after each change of the policy.
 * @param beforeRepeat is itself repeated after a further change
 */
export async function repeatForNewPolicy<T>(
  deps: GuestPolicyDeps,
  { owner, signal }: Pick<ProjectStart, "owner" | "signal">,
  boot: (signal: AbortSignal) => Promise<T>,
  beforeRepeat: () => Promise<void> | void,
): Promise<T> {
  for (let isRepeat = false; ; isRepeat = true) {
    const outdated = new AbortController();
    const unwatch = watchPolicy(deps, owner, () => outdated.abort());
    try {
      if (isRepeat) await beforeRepeat();
      return await boot(AbortSignal.any([signal, outdated.signal]));
    } catch (error) {
      if (signal.aborted || !outdated.signal.aborted) throw error;
    } finally {
      unwatch();
    }
  }
}
