import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import {
  hostMemory,
  killsAllProcesses,
  listGroupLimits,
  toFreeBytesWithSwap,
} from "../../../../../src/daemon/host/effects/memory-limits.ts";
import { Brake } from "../../../../../src/daemon/host/memory-brake/brake.ts";
import { findMemoryMarginBytes, rankVms } from "../../../../../src/domain/index.ts";

const MIB = 2 ** 20;

/** A cgroup whose VMs grow by their rates, in MiB a millisecond, while they are not stopped. */
function simulate(limitMib: number, cores: number, given: { mib: number; rate: number }[]) {
  const vms = given.map(({ mib, rate }, pid) => {
    return { pid, dir: "", bytes: mib * MIB, rate, isStopped: false };
  });
  const freeBytes = () => limitMib * MIB - vms.reduce((sum, { bytes }) => sum + bytes, 0);
  const brake = new Brake({
    cores,
    measureDaemon: () => 0,
    readLimits: () => [{ bytes: limitMib * MIB, freeBytes: freeBytes() }],
    processes: {
      list: () => vms,
      signal: (pid, name) => void (vms[pid]!.isStopped = name === "SIGSTOP"),
    },
  });
  const run = (ms: number): void => {
    while (ms > 0) {
      const stepMs = brake.check();
      for (const vm of vms) vm.bytes += vm.isStopped ? 0 : vm.rate * MIB * stepMs;
      ms -= stepMs;
    }
  };
  return { vms, brake, run, freeBytes };
}

test.each([
  [1_024, 2, 1],
  [2_048, 4, 4],
  [16_384, 16, 16],
  [65_536, 32, 500],
])("with %i MiB and %i busy cores, %i growing VMs stay below the limit", (limit, cores, count) => {
  const growing = Array.from({ length: count }, () => ({ mib: 10, rate: cores / count }));
  const { vms, run, freeBytes } = simulate(limit, cores, [{ mib: limit / 2, rate: 0 }, ...growing]);
  run(20_000);
  expect(vms.map(({ isStopped }) => isStopped)).toEqual([false, ...growing.map(() => true)]);
  expect(freeBytes()).toBeGreaterThan(findMemoryMarginBytes(limit * MIB) / 4);
});

test("a released VM is frozen again before the limit, and all continue when there is room", () => {
  const { vms, brake, run, freeBytes } = simulate(2_048, 2, [
    { mib: 1_200, rate: 0 },
    { mib: 10, rate: 1 },
  ]);
  run(2_000);
  expect(rankVms(brake.read()!.vms).map(({ pid }) => pid)).toEqual([1, 0]);
  brake.release(1);
  expect(vms[1]!.isStopped).toBe(false);
  run(2_000);
  expect(brake.read()!.vms[1]).toMatchObject({ isFrozen: true, isReleased: true });
  expect(freeBytes()).toBeGreaterThan(64 * MIB);
  brake.release(1);
  run(2_000);
  expect(freeBytes() / MIB).toSatisfy((mib: number) => mib > 32 && mib < 48);
  vms[0]!.bytes = 0;
  expect(brake.read()).toBeUndefined();
  expect(vms[1]!.isStopped).toBe(false);
});

test("with a small limit, a released VM leaves the memory that its save needs", () => {
  const { brake, run, freeBytes } = simulate(640, 2, [{ mib: 400, rate: 0.2 }]);
  run(2_000);
  brake.release(0);
  run(2_000);
  expect(brake.read()).toMatchObject({ vms: [{ isFrozen: true, isReleased: true }] });
  expect(freeBytes()).toBeGreaterThan(40 * MIB);
});

test("a frozen VM may run for its cache only while half of the margin is left", () => {
  const { brake, run, freeBytes } = simulate(2_048, 2, [{ mib: 1_500, rate: 1 }]);
  let thaws = 0;
  for (run(1_000); brake.thaw(0); run(1_000)) thaws++;
  expect(thaws).toBeGreaterThan(2);
  expect(freeBytes()).toBeLessThan(128 * MIB);
  expect(brake.read()).toMatchObject({ isCritical: false, vms: [{ isFrozen: true }] });
});

test.each([
  [2_000, 0, false],
  [1_400, 0.5, false],
  [768, 1, false],
  [200, 1, false],
  [100, 1, true],
])("with %i of 3,072 MiB free, the pressure is %d; urgent: %s", (free, pressure, isUrgent) => {
  const { brake, run } = simulate(3_072, 2, [{ mib: 3_072 - free, rate: 0 }]);
  run(100);
  expect([brake.pressure, brake.isUrgent]).toEqual([pressure, isUrgent]);
});

test("a host with ample memory is read every five seconds", () => {
  expect(simulate(65_536, 4, [{ mib: 100, rate: 0 }]).brake.check()).toBe(5_000);
});

test("ZFS's cache above its minimum counts as free, and swap for half of the margin", () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-zfs-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const path = join(dir, "arcstats");
  const toStat = (swapKib: number) => `MemAvailable:   1 kB\nSwapFree:   ${swapKib} kB\n`;
  const plain = hostMemory(path);
  expect(toFreeBytesWithSwap(plain, toStat(2))).toBe(3_072);
  const halfMargin = findMemoryMarginBytes(plain.bytes) / 2;
  expect(toFreeBytesWithSwap(plain, toStat(2 ** 40))).toBe(1_024 + halfMargin);
  writeFileSync(path, "name  type data\nc_min   4    1000\nhdr_size   4    7\nsize   4    5000\n");
  expect(hostMemory(path).toFreeBytes(toStat(2))).toBe(5_024);
});

test("if no VM has grown, the largest comes first", () => {
  const sizes = [300, 900, 700].map((mib) => ({ mib, rate: 0 }));
  expect(rankVms(simulate(2_048, 2, sizes).brake.read()!.vms)[0]).toMatchObject({ pid: 1 });
});

test("cached files and reclaimable kernel memory count as free, and tmpfs does not", () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-cgroup-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const files = { max: "1000", current: "990", limit_in_bytes: "1000", "oom.group": "1" };
  for (const [name, text] of Object.entries(files))
    writeFileSync(join(dir, `memory.${name}`), `${text}\n`);
  const [unified, legacy, ...others] = listGroupLimits([dir, tmpdir()], [dir]);
  const stat =
    "anon 300\nfile 650\nshmem 150\ninactive_file 200\nactive_file 300\nslab_reclaimable 20";
  expect(unified?.toFreeBytes(stat)).toBe(530);
  expect(legacy?.toFreeBytes("rss 1\ntotal_rss_huge 2\ntotal_rss 300\ntotal_shmem 150")).toBe(550);
  expect(others).toEqual([]);
  expect([killsAllProcesses([dir]), killsAllProcesses([tmpdir()])]).toEqual([true, false]);
});
