import { expect, test } from "vitest";
import { MAX_START_CHUNKS, addStart } from "../../../../src/domain/index.ts";

const range = (start: number, length: number) => Array.from({ length }, (_, n) => start + n);

test("a start with new chunks comes first, and an equal start changes nothing", () => {
  expect(addStart([1, 9], [1, 2, 3])).toEqual([1, 9, 2, 3]);
  expect(addStart([3, 1], [1, 2, 3])).toEqual([1, 2, 3]);
});

test("a full list loses its oldest chunks", () => {
  const list = addStart([5_000], range(0, MAX_START_CHUNKS));
  expect(list).toEqual([5_000, ...range(0, MAX_START_CHUNKS - 1)]);
});

test("the usual start returns to the front after a guest that has read much else", () => {
  const [usual, scan] = [range(0, 200), range(1_000, 700)];
  expect(addStart(usual, addStart(scan, usual))).toEqual([...usual, ...scan]);
});
