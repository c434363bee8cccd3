import { expect, test } from "vitest";
import { findSizeClass, reachesMemory } from "../../../../../src/runtime/vm/starts/size-classes.ts";

test.each([
  [128, true],
  [200, false],
  [250, true],
  [300, false],
  [1_000, true],
  [2_000, true],
  [2_100, false],
  [5_000, true],
])("a base can give a guest %i MiB: %s", (memoryMib, isReached) => {
  const size = { cpus: 1, memoryMib };
  expect(reachesMemory(findSizeClass(size, size)!, memoryMib)).toBe(isReached);
});
