import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import {
  killsAllProcesses,
  listGroupLimits,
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
  expect(freeBytes()).toBeGreaterThan(32 * MIB);
  vms[0]!.bytes = 0;
  expect(brake.read()).toBeUndefined();
  expect(vms[1]!.isStopped).toBe(false);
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
