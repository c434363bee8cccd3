import { expect, test } from "vitest";
import { ReadPacer } from "../../../../src/runtime/agent/read-pacer.ts";

/** The last pauses with a guest that sends this many bytes each millisecond. */
function pausesAt(bytesPerMs: number): number[] {
  const pacer = new ReadPacer();
  let pause = 0;
  const next = () => (pause = pacer.pauseAfter(Math.min(212_992, pause * bytesPerMs || 32_768)));
  return Array.from({ length: 2_000 }, next).slice(-1_000);
}

test("the pause follows the time in which the guest fills the socket, up to 8 ms", () => {
  expect(new Set(pausesAt(50_000))).toEqual(new Set([3, 4]));
  expect(new Set(pausesAt(5_000))).toEqual(new Set([8]));
});

test("a guest that is faster than the shortest pause is mostly read without one", () => {
  const pauses = pausesAt(500_000);
  expect(Math.max(...pauses)).toBe(1);
  expect(pauses.filter((ms) => ms === 0).length).toBeGreaterThan(900);
});
