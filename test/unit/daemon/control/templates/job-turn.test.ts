import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { JobTurn } from "../../../../../src/daemon/control/templates/job-turn.ts";
import {
  FairSlots,
  type ImageSource,
  type ResolvedImage,
} from "../../../../../src/domain/index.ts";
import { realClock } from "../../../../../src/system/clock.ts";

const WAIT = { registry: "r.test", retry_at: "2026-01-01T00:00:00.000Z" };
const OPTIONS = { platform: { os: "linux", architecture: "amd64" }, scratchDir: "" } as const;

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

function createJob(slots: FairSlots, workedMs = 0) {
  const onDeadline = vi.fn();
  const { signal } = new AbortController();
  const input = { clock: realClock, slots, project: undefined, signal, limitMs: 100, workedMs };
  const reasons: (string | undefined)[] = [];
  const turn = new JobTurn({
    ...input,
    nodeId: "a",
    onDeadline,
    onWait: (wait) => reasons.push(wait?.reason),
  });
  let onWait: Parameters<ImageSource["resolve"]>[1]["onWait"];
  let found: (image: ResolvedImage) => void;
  const source: ImageSource = {
    resolve: (_reference, options) =>
      new Promise((end) => ([onWait, found] = [options.onWait, end])),
  };
  return {
    turn,
    reasons,
    onDeadline,
    resolve: () => turn.wrap(source).resolve("a", OPTIONS),
    find: () => found({ close: async () => onWait?.(undefined) } as ResolvedImage),
    setWait: (wait: typeof WAIT | undefined) => onWait?.(wait),
  };
}

it("only the time in a slot counts, together with that of earlier runs", async () => {
  const slots = new FairSlots(1);
  const release = slots.take(undefined);
  const job = createJob(slots, 60);
  void job.turn.begin();
  await vi.advanceTimersByTimeAsync(1_000);
  release();
  await vi.advanceTimersByTimeAsync(39);
  expect([job.turn.workedMs, job.onDeadline.mock.calls.length]).toEqual([99, 0]);
  await vi.advanceTimersByTimeAsync(1);
  expect(job.onDeadline).toHaveBeenCalledOnce();
});

it("after a limit, a job queues again before its conversion, but not during it", async () => {
  const slots = new FairSlots(1);
  const job = createJob(slots);
  await job.turn.begin();
  const opened = vi.fn();
  void job.resolve().then(opened);
  job.setWait(WAIT);
  const release = await slots.acquire(undefined);
  job.setWait(undefined);
  job.find();
  await vi.advanceTimersByTimeAsync(1_000);
  expect(opened).not.toHaveBeenCalled();
  release();
  await vi.advanceTimersByTimeAsync(10);
  expect(opened).toHaveBeenCalled();

  job.setWait(WAIT);
  await slots.acquire(undefined);
  await vi.advanceTimersByTimeAsync(1_000);
  job.setWait(undefined);
  await vi.advanceTimersByTimeAsync(20);
  expect([job.turn.workedMs, job.onDeadline.mock.calls.length]).toEqual([30, 0]);
});

it("a build that has closed its first image queues again after a limit on its second", async () => {
  const slots = new FairSlots(1);
  const job = createJob(slots);
  await job.turn.begin();
  const first = job.resolve();
  job.find();
  await (await first).close();
  const opened = vi.fn();
  void job.resolve().then(opened);
  job.setWait(WAIT);
  await slots.acquire(undefined);
  job.setWait(undefined);
  job.find();
  await vi.advanceTimersByTimeAsync(1_000);
  expect(opened).not.toHaveBeenCalled();
});

it("a job that closes its image during a limit gets its deadline back", async () => {
  const job = createJob(new FairSlots(1));
  await job.turn.begin();
  const image = job.resolve();
  job.find();
  await image;
  job.setWait(WAIT);
  await (await image).close();
  await vi.advanceTimersByTimeAsync(100);
  expect(job.onDeadline).toHaveBeenCalledOnce();
});

it("a job that waits frees its slot and stops its clock, and reports only waits that last", async () => {
  const slots = new FairSlots(1);
  const { turn, reasons } = createJob(slots);
  await turn.begin();
  await turn.withWaiter(async (waiter) => {
    waiter.pause({ reason: "disk_space", message: "briefly" });
    await vi.advanceTimersByTimeAsync(900);
    await waiter.resume();
    waiter.pause({ reason: "conversion", message: "for long" });
    const release = await slots.acquire(undefined);
    await vi.advanceTimersByTimeAsync(5_000);
    const resumed = waiter.resume();
    await vi.advanceTimersByTimeAsync(5_000);
    release();
    await resumed;
  });
  expect([reasons, turn.workedMs]).toEqual([["conversion", undefined, "slot", undefined], 0]);
});

it("a registry that is slow to begin a layer is reported, and the job's clock runs", async () => {
  const { turn, reasons } = createJob(new FairSlots(1));
  async function* openLayer() {
    await new Promise((resolve) => setTimeout(resolve, 40_000));
    yield new Uint8Array(1);
  }
  const source = { resolve: async () => ({ openLayer }) as unknown as ResolvedImage };
  const image = await turn.wrap(source).resolve("r.test/a", OPTIONS);
  void image.openLayer(0)[Symbol.asyncIterator]().next();
  await vi.advanceTimersByTimeAsync(39_000);
  expect(reasons).toEqual(["registry"]);
  await vi.advanceTimersByTimeAsync(1_000);
  expect([reasons, turn.workedMs]).toEqual([["registry", undefined], 40_000]);
});
