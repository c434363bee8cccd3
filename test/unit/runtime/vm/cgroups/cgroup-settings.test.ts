import { expect, test } from "vitest";
import {
  toCgroupName,
  toCgroupSettings,
} from "../../../../../src/runtime/vm/cgroups/cgroup-settings.ts";

const settingsFor = (cpuMillis: number, cpu_millis?: number) =>
  toCgroupSettings(
    toCgroupName("0a", { cpuMillis, memoryMib: 1_024, cpus: 1, limits: { cpu_millis } }),
  );

test("a cgroup's name is enough to restore its weight and limits", () => {
  expect(settingsFor(250, 1_500)).toEqual({
    "cpu.weight": "25",
    "cpu.max": "30000 20000",
    "io.weight": "default 25",
    "memory.max": "1312M",
    "memory.swap.max": "0",
    "pids.max": "129",
  });
});

test("weights stay within the kernel's range, and processor time has no limit by default", () => {
  expect(settingsFor(1)).toMatchObject({ "cpu.weight": "1", "cpu.max": "max 20000" });
  expect(settingsFor(256_000)).toMatchObject({ "cpu.weight": "10000" });
});

test("a cgroup that somebody else has made gets no settings", () => {
  expect(toCgroupSettings("other.scope")).toBeUndefined();
});
