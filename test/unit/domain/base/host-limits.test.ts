import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { loadConfig } from "../../../../src/daemon/host/config.ts";
import { readQuotaCores } from "../../../../src/system/processes/own-limits.ts";
import {
  findConcurrency,
  findMemoryReserveBytes,
  findProxyConnections,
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

test.each([
  [["max 100000\n"], Infinity],
  [["max 100000\n", "250000 100000\n", "800000 100000\n"], 3],
  [["1000 100000\n"], 1],
  [[""], Infinity],
])("cgroups whose cpu.max is %j allow %d cores", (texts, cores) => {
  const dir = mkdtempSync(join(tmpdir(), "cgroups-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const folders = texts.map((text, at) => {
    const folder = join(dir, String(at));
    mkdirSync(folder);
    writeFileSync(join(folder, "cpu.max"), text);
    return folder;
  });
  expect(readQuotaCores([...folders, dir])).toBe(cores);
});

test.each([
  [2, 524_288, 16_384],
  [48, 524_288, 98_304],
  [96, 65_536, 16_384],
])("%i cores and %i descriptors allow %i connections to the proxy", (cores, files, count) => {
  expect(findProxyConnections(cores, files)).toBe(count);
});
