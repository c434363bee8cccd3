import { expect, test } from "vitest";
import { CHUNK_SIZE_BYTES, isInDemand, planReadAhead } from "../../../../src/domain/index.ts";

test("a long sequential read gets ever more chunks ahead, and scattered reads get none", () => {
  const run = { next: -1, length: 0 };
  for (const index of [900, 20, 21, 500, 7]) expect(planReadAhead(run, [index])).toEqual([]);
  const lengths: number[] = [];
  for (let index = 1_000; index < 1_600; index += 2) {
    const ahead = planReadAhead(run, [index, index + 1]);
    if (ahead.length === 0) continue;
    expect(ahead[0]).toBe(index + 2);
    lengths.push(ahead.length);
  }
  expect(lengths).toEqual([16, 25, 38, 58, 88, 128, 128, 128]);
});

test("an image is in demand with four guests or a quarter read, if it fits half of the cache", () => {
  const limit = 2_000 * CHUNK_SIZE_BYTES;
  expect(isInDemand({ guests: 3, missedChunks: 249 }, 1_000, limit)).toBe(false);
  expect(isInDemand({ guests: 4, missedChunks: 0 }, 1_000, limit)).toBe(true);
  expect(isInDemand({ guests: 1, missedChunks: 250 }, 1_000, limit)).toBe(true);
  expect(isInDemand({ guests: 9, missedChunks: 900 }, 1_001, limit)).toBe(false);
});
