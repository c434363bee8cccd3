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
  const turn = new JobTurn({ ...input, onDeadline });
  let onWait: Parameters<ImageSource["resolve"]>[1]["onWait"];
  let found: (image: ResolvedImage) => void;
  const source: ImageSource = {
    resolve: (_reference, options) =>
      new Promise((end) => ([onWait, found] = [options.onWait, end])),
  };
  return {
    turn,
    onDeadline,
    resolve: () => turn.wrap(source, () => undefined).resolve("a", OPTIONS),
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
