import { expect, test } from "vitest";
import { loadConfig } from "../../../../src/daemon/host/config.ts";
import {
  findConcurrency,
  findMemoryReserveBytes,
  findWarmPoolLimits,
} from "../../../../src/domain/index.ts";

const MIB = 1024 ** 2;

test("a host with up to eight cores has the lowest limits, and a larger host has more of each", () => {
  expect(findConcurrency(8)).toEqual(findConcurrency(1));
  for (const find of [findConcurrency, findWarmPoolLimits]) {
    const small = new Map(Object.entries(find(8)));
    const equal = Object.entries(find(96)).filter(([name, limit]) => limit <= small.get(name)!);
    expect(equal).toEqual([]);
  }
});

test.each([
  [2, 64, {}, 2],
  [96, 512, {}, 24],
  [96, 8, {}, 4],
  [96, 1, {}, 2],
  [512, 2_048, {}, 64],
  [96, 512, { concurrent_builds: "3", concurrent_boots: "3" }, 3],
])(
  "%i cores with %i GiB and the flags %j build and boot %i at once",
  (cores, gib, flags, count) => {
    const host = { cores, memoryBytes: gib * 1_024 * MIB };
    expect(loadConfig({ flags, environment: {}, hostname: "host", host }).config).toMatchObject({
      concurrent_builds: count,
      concurrent_boots: count,
    });
  },
);

test.each([
  [2_000, 100],
  [16_000, 256],
  [512_000, 5_120],
])("a host with %i MiB leaves %i MiB free", (total, reserve) => {
  expect(findMemoryReserveBytes(total * MIB)).toBe(reserve * MIB);
});
