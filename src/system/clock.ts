import type { Clock } from "../domain/index.ts";

/** Longest time that setTimeout takes (24 days); longer timers would fire at once. */
const TIMER_MS = 2 ** 31 - 1;

/** Starts a timer of any length. */
function startTimer(ms: number, callback: () => void, keepAlive: boolean): () => void {
  const end = performance.now() + ms;
  let timer: NodeJS.Timeout;
  const wait = (left: number): void => {
    const next = left > TIMER_MS ? () => wait(end - performance.now()) : callback;
    timer = setTimeout(next, Math.min(left, TIMER_MS));
    if (!keepAlive) timer.unref();
  };
  wait(ms);
  return () => clearTimeout(timer);
}

/** The host's clocks. */
export const realClock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  sleep(ms, { signal } = {}) {
    return new Promise((resolve, reject) => {
      const onAbort = () => {
        cancel();
        reject(signal?.reason as Error);
      };
      if (signal?.aborted === true) return reject(signal.reason as Error);
      const end = () => {
        signal?.removeEventListener("abort", onAbort);
        resolve();
      };
      const cancel = startTimer(ms, end, true);
      signal?.addEventListener("abort", onAbort, { once: true });
    });
  },
  after: (ms, callback) => ({ cancel: startTimer(ms, callback, false) }),
};
