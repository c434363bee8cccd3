import { getEventListeners } from "node:events";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { untilAborted, withTimeLimit } from "../../../../src/domain/index.ts";
import { realClock as clock } from "../../../../src/system/clock.ts";

const NEVER = new Promise<never>(() => undefined);
const ms = 1_000;
const toError = () => new Error("too late");
let caller: AbortController;
let signal: AbortSignal;

beforeEach(() => {
  vi.useFakeTimers();
  ({ signal } = caller = new AbortController());
});
afterEach(() => {
  const left = { timers: vi.getTimerCount(), listeners: getEventListeners(signal, "abort") };
  vi.useRealTimers();
  expect(left).toEqual({ timers: 0, listeners: [] });
});

it("passes on the result or the error of work that ends in time", async () => {
  const limit = { clock, ms, signal, toError };
  expect(await withTimeLimit(Promise.resolve("done"), limit)).toBe("done");
  await expect(withTimeLimit(Promise.reject(new Error("failed")), limit)).rejects.toThrow("failed");
  const fail = () => {
    throw new Error("failed at once");
  };
  await expect(withTimeLimit(fail, limit)).rejects.toThrow("failed at once");
});

it("returns undefined when the time is over, although the cancelled work then fails", async () => {
  const work = vi.fn((late: AbortSignal) => untilAborted(NEVER, late));
  const waiting = withTimeLimit(work, { clock, ms, signal });
  const [late] = work.mock.calls[0]!;
  vi.advanceTimersByTime(ms - 1);
  expect(late.aborted).toBe(false);
  vi.advanceTimersByTime(1);
  expect(late.aborted).toBe(true);
  await expect(waiting).resolves.toBeUndefined();
});

it("throws the limit's error, also if the work ignores its signal", async () => {
  const waiting = withTimeLimit(() => NEVER, { clock, ms, signal, toError });
  vi.advanceTimersByTime(ms);
  await expect(waiting).rejects.toThrow("too late");
});

it.each(["before", "during"])("cancels the work if the caller aborts %s the wait", async (when) => {
  const reason = new Error("cancelled");
  if (when === "before") caller.abort(reason);
  const work = vi.fn((late: AbortSignal) => untilAborted(NEVER, late));
  const waiting = withTimeLimit(work, { clock, ms, signal });
  caller.abort(reason);
  await expect(waiting).rejects.toBe(reason);
  expect(work.mock.calls[0]![0].reason).toBe(reason);
});
