/** Tests the work queue, and what `doctor` and the metrics show of it. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { Registry } from "prom-client";
import { expect, test } from "vitest";
import { NOT_YET, type WorkKind } from "../../../../src/system/work/work-queue.ts";
import { WorkQueues } from "../../../../src/system/work/work-queues.ts";
import { countWork } from "../../../../src/daemon/host/work-metrics.ts";
import { AppError, untilAborted } from "../../../../src/domain/index.ts";
import { workFindings } from "../../../../src/domain/maintenance/work-findings.ts";
import { manualClock, recordedLog } from "../../../support/storage.ts";
import { fireUpTo, listFailures } from "../../../support/work.ts";

function start(kind: Partial<WorkKind> = {}) {
  const clock = { ...manualClock(), monotonic: () => 0 };
  const registry = new Registry();
  const metrics = countWork(registry, "");
  const log = recordedLog();
  const queues = new WorkQueues({
    clock,
    log,
    onRun: (...run) => metrics.workRan(...run),
  });
  metrics.watchQueues(() => queues.status());
  const runs: string[] = [];
  const run: WorkKind["run"] = (key, signal) => (runs.push(key), kind.run?.(key, signal));
  const queue = queues.start({ name: "copies", ...kind, run });
  /** Fires all timers. @returns their delays */
  const fire = async () => {
    await nextTurn();
    const delays = clock.timers.map(({ ms }) => ms);
    fireUpTo(clock, Infinity);
    await nextTurn();
    return delays;
  };
  return { queue, queues, runs, fire, registry, log };
}

function fail(): never {
  throw new Error("the disk\nis full");
}

test("requests during a run cause one more run, after the keys that wait", async () => {
  const ends: (() => void)[] = [];
  const { queue, runs } = start({
    concurrency: 2,
    run: () => new Promise<void>((end) => ends.push(end)),
  });
  for (const key of "aabaca") queue.add(key);
  await nextTurn();
  expect(runs.join("")).toBe("ab");
  while (ends.length > 0) await nextTurn(ends.shift()?.());
  expect(runs.join("")).toBe("abca");
});

test("pauses double up to their limit, only hurry ends them, and a success resets them", async () => {
  let isBroken = true;
  const { queue, runs, fire } = start({ run: () => isBroken && fail() });
  queue.add("a");
  for (const ms of [1_000, 2_000, 4_000, 4_000]) expect(await fire()).toEqual([ms]);
  isBroken = false;
  await nextTurn(queue.add("a"));
  expect(runs).toHaveLength(5);
  queue.hurry("a");
  expect(await fire()).toEqual([]);
  isBroken = true;
  queue.add("a");
  expect(await fire()).toEqual([1_000]);
});

test("doctor and the metrics show what keeps failing, until the work is no longer due", async () => {
  let isDue = true;
  const { queues, fire, registry } = start({
    list: () => ["a", "b", "c", "d", "e"],
    isDue: () => isDue,
    run: fail,
  });
  const details = () => workFindings(queues.status()).map(({ detail }) => detail);
  await fire();
  expect(details()).toEqual(["nothing keeps failing"]);
  await fire();
  expect(details()).toEqual([
    ...["a", "b", "c"].map((key) => `copies ${key} has failed 3 times: the disk is full`),
    "copies: 5 keys keep failing",
  ]);
  expect(await registry.metrics()).toContain('work_keys{queue="copies",state="failing"} 5');
  expect(await registry.metrics()).toContain('work_runs_total{queue="copies",result="failed"} 15');
  isDue = false;
  expect(details()).toEqual(["nothing keeps failing"]);
  await fire();
  expect(await fire()).toEqual([]);
});

test.each([
  [1_000, "debug"],
  [60_000, "warn"],
])("with a pause of %i ms, the first retryable failure is logged as %s", async (ms, level) => {
  const { queue, log } = start({
    retry: { firstMs: ms, maxMs: ms },
    run: () => Promise.reject(new AppError("storage_not_writable", "the disk is full")),
  });
  queue.add();
  await nextTurn();
  expect(log.lines.map((line) => line.level)).toEqual([level]);
});

test("a run that is not done yet is repeated, and is no failure", async () => {
  const { queues, runs, fire } = start({ list: () => ["a"], run: () => NOT_YET });
  await fire();
  expect([runs, listFailures(queues)]).toEqual([["a", "a"], []]);
});

test("a check that throws fails only its own key", async () => {
  const { queues, runs } = start({ list: () => ["a", "b"], isDue: (key) => key === "b" || fail() });
  await nextTurn();
  expect([runs, listFailures(queues)]).toMatchObject([["b"], [{ key: "a" }]]);
});

test("a long list is split over turns, and is finished although it is requested again", async () => {
  const keys = Array.from({ length: 100 }, (_, at) => String(at));
  const { queue, runs, fire } = start({ list: () => keys, keysPerTurn: 10 });
  await nextTurn();
  for (let turn = 0; turn < keys.length; turn++) {
    const before = runs.length;
    queue.addAll();
    await fire();
    expect(runs.length - before).toBeLessThanOrEqual(10);
  }
  expect(new Set(runs).size).toBe(100);
});

test("of several delays the shortest counts", async () => {
  const { queue, runs, fire } = start();
  for (const ms of [50, 20, 90]) queue.addAfter(ms, "a");
  expect([await fire(), runs]).toEqual([[20], ["a"]]);
});

test("a stop aborts the run, begins no other, and leaves no timer", async () => {
  const { queue, queues, runs, fire } = start({
    resyncMs: 5_000,
    list: () => ["a", "b"],
    run: (_key, signal) => untilAborted(new Promise(() => undefined), signal),
  });
  await nextTurn(queue.addAfter(10, "c"));
  await queue.stop();
  queue.hurry("d");
  expect([await fire(), runs, queues.status()]).toEqual([[], ["a"], []]);
});

test("a periodic activity keeps its period after a failure", async () => {
  const { queues, fire } = start();
  let count = 0;
  queues.every("trim", 5_000, () => ++count === 2 && fail());
  for (const failures of [0, 1, 0, 0]) {
    expect(await fire()).toEqual([5_000]);
    expect(listFailures(queues)).toHaveLength(failures);
  }
});

test("queues with the same period share one timer, which outlives a stopped queue", async () => {
  const { queues, runs, fire } = start({
    resyncMs: 5_000,
    waitsForResync: true,
    list: () => ["a"],
  });
  const other = queues.start({ name: "other", resyncMs: 5_000, run: fail });
  expect(await fire()).toEqual([5_000]);
  await other.stop();
  expect([await fire(), runs]).toEqual([[5_000], ["a", "a"]]);
});

test("projects take turns, with added keys and with listed keys", async () => {
  const keys = ["a1", "a2", "a3", "a4", "b1", "b2"];
  const findProject = (key: string) => key[0];
  const [added, listed] = [start({ findProject }), start({ findProject, list: () => keys })];
  for (const key of keys) added.queue.add(key);
  await nextTurn();
  for (const { runs } of [added, listed]) expect(runs.join(" ")).toBe("a1 b1 a2 b2 a3 a4");
});

test("runNow during a run waits for one more run, even if both fail", async () => {
  let ended = 0;
  const { queue } = start({
    async run() {
      await nextTurn();
      ended++;
      fail();
    },
  });
  queue.add();
  await queue.runNow();
  expect(ended).toBe(2);
});

test("another thread's failures are shown until that thread ends", () => {
  const { queues } = start();
  const thread = new AbortController();
  const report = queues.followThread(thread.signal);
  const failures = [{ key: "a", count: 3, error: "the disk is full" }];
  const failing = [{ name: "folders", waiting: 0, running: 0, failures }];
  report(failing);
  report(failing);
  expect(listFailures(queues)).toEqual(failures);
  thread.abort();
  report(failing);
  expect(listFailures(queues)).toEqual([]);
});
