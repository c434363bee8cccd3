/** Work queues for tests of single workers. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { WorkDeps, WorkKind } from "../../src/system/work/work-queue.ts";
import { WorkQueues } from "../../src/system/work/work-queues.ts";
import { manualClock, recordedLog, waitFor } from "./storage.ts";

export const createQueues = (clock: WorkDeps["clock"] = manualClock()): WorkQueues =>
  new WorkQueues({ clock, log: recordedLog() });

/** Resolves when no key runs or waits for a run. Delays and pauses may be left. */
export async function untilIdle(queues: WorkQueues): Promise<void> {
  await nextTurn();
  await waitFor(() => queues.status().every(({ waiting, running }) => waiting + running === 0));
}

export const listFailures = (queues: WorkQueues) =>
  queues.status().flatMap(({ failures }) => failures);

/** Fires the waiting timers whose delay is at most `maxMs`. */
export function fireUpTo(clock: ReturnType<typeof manualClock>, maxMs: number): void {
  for (const timer of clock.timers.filter(({ ms }) => ms <= maxMs)) {
    if (clock.timers.includes(timer))
      clock.timers.splice(clock.timers.indexOf(timer), 1)[0]?.callback();
  }
}

/** Runs each listed key once. */
export async function runOnce(kind: WorkKind): Promise<void> {
  const queues = createQueues();
  const queue = queues.start(kind);
  if (kind.waitsForResync === true) queue.addAll();
  await untilIdle(queues);
  await queue.stop();
}
