/** Waits for a state of one of this node's sandboxes. */
import type { Clock, EventService } from "../../../../domain/index.ts";

/**
 * Calls `isReached` now, and during each event of the sandbox: a restart policy may change the
 * state again at once.
 * @returns false if the time is over, or a signal has aborted
 */
export function awaitSandbox(
  {
    hub,
    clock,
  }: { readonly hub: Pick<EventService, "subscribe">; readonly clock: Pick<Clock, "after"> },
  id: string,
  isReached: () => boolean,
  { ms, signals = [] }: { readonly ms: number; readonly signals?: readonly AbortSignal[] },
): Promise<boolean> {
  if (isReached()) return Promise.resolve(true);
  return new Promise((resolve) => {
    const finish = (): void => {
      timer.cancel();
      unsubscribe();
      for (const signal of signals) signal.removeEventListener("abort", finish);
      resolve(isReached());
    };
    const timer = clock.after(ms, finish);
    const unsubscribe = hub.subscribe(({ subject }) => {
      if (subject === id && isReached()) finish();
    });
    for (const signal of signals) signal.addEventListener("abort", finish);
  });
}
