import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import {
  type PackCollectionDeps,
  startPackCollection,
} from "../../../../../src/daemon/control/chunks/pack-collection.ts";
import { WorkQueues } from "../../../../../src/system/work/work-queues.ts";
import { manualClock, recordedLog } from "../../../../support/storage.ts";

/** Returns the delay between a change and its collection, after runs that took these times. */
async function findPauseAfter(runsMs: readonly number[]): Promise<number | undefined> {
  let [nowMs, nextRunMs] = [0, 0];
  let onChange = (): void => undefined;
  const clock = { ...manualClock(), monotonic: () => nowMs };
  const queue = startPackCollection({
    clock,
    queues: new WorkQueues({ clock, log: recordedLog() }),
    catalog: { subscribe: () => () => undefined },
    packed: {
      onChange: (listener: () => void) => ((onChange = listener), () => undefined),
      collect: () => ((nowMs += nextRunMs), Promise.resolve(0)),
    },
    trimCache: () => Promise.resolve(),
  } as unknown as PackCollectionDeps);
  await nextTurn();
  for (nextRunMs of runsMs) {
    queue.add("");
    await nextTurn();
  }
  expect(nowMs).toBe(runsMs.reduce((sum, ms) => sum + ms));
  onChange();
  return clock.timers.at(-1)?.ms;
}

test("one run that has waited long does not delay the next collection", async () => {
  expect(await findPauseAfter([10, 10, 30_000])).toBe(2_000);
});

test("a node whose runs are all long collects less often", async () => {
  expect(await findPauseAfter([1_000, 1_000])).toBe(20_000);
});
