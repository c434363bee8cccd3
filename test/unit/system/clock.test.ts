import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { realClock } from "../../../src/system/clock.ts";

const DAY_MS = 86_400_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("timers may be longer than those of Node.js, which are 24 days at most", async () => {
  const ended: string[] = [];
  realClock.after(60 * DAY_MS, () => ended.push("after"));
  void realClock.sleep(50 * DAY_MS).then(() => ended.push("sleep"));
  const cancelled = realClock.after(55 * DAY_MS, () => ended.push("cancelled"));
  await vi.advanceTimersByTimeAsync(49 * DAY_MS);
  expect(ended).toEqual([]);
  cancelled.cancel();
  await vi.advanceTimersByTimeAsync(12 * DAY_MS);
  expect(ended).toEqual(["sleep", "after"]);
});
