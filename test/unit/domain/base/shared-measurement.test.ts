import { expect, test } from "vitest";
import { shareMeasurement } from "../../../../src/domain/index.ts";

function createMeter(durationMs: number) {
  const state = { nowMs: 0, runs: 0, fails: false };
  const read = shareMeasurement({ monotonic: () => state.nowMs }, 60_000, async () => {
    const run = ++state.runs;
    await Promise.resolve();
    state.nowMs += durationMs;
    if (state.fails) throw new Error("no disk");
    return run;
  });
  return { state, read };
}

test.each([
  [10, 200],
  [30_000, 60_000],
])("readers share a measurement of %i ms for %i ms", async (durationMs, reuseMs) => {
  const { state, read } = createMeter(durationMs);
  expect(await Promise.all([read(), read()])).toEqual([1, 1]);
  state.nowMs += reuseMs - 1;
  expect(await read()).toBe(1);
  state.nowMs += 1;
  expect(await read()).toBe(2);
});

test("forced readers share a measurement that begins after their calls", async () => {
  const { read } = createMeter(10);
  const force = { force: true };
  expect(await Promise.all([read(), read(force), read(force)])).toEqual([1, 2, 2]);
});

test("a failure is not reused", async () => {
  const { state, read } = createMeter(10);
  state.fails = true;
  await expect(read()).rejects.toThrow("no disk");
  state.fails = false;
  expect(await read()).toBe(2);
});
