import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { toResources } from "../../../../../src/runtime/qemu/process/access.ts";
import { MICROVM } from "../../../../../src/runtime/qemu/machines/microvm.ts";
import { offlineParameters } from "../../../../../src/runtime/qemu/memory/offline-memory.ts";
import { findTemplateClass } from "../../../../../src/runtime/vm/starts/size-classes.ts";
import {
  toCgroupName,
  toCgroupSettings,
} from "../../../../../src/runtime/vm/cgroups/cgroup-settings.ts";
import {
  maxSize,
  withOnlineSize,
  withRoomFor,
} from "../../../../../src/runtime/vm/guests/machine-size.ts";
import { webGuest } from "../../../../support/guest.ts";

const usual = { cpus: 2, memoryMib: 2_000, cpu: "max", volumeDrives: [] };

test("a guest gets whole blocks, never less than its size, and can return to its machine's size", () => {
  const small = withOnlineSize(usual, { cpus: 1, memoryMib: 1_024 });
  expect(small).toEqual({ ...usual, online: { cpus: 1, memoryMib: 1_104 } });
  expect(maxSize(small)).toEqual({ cpus: 2, memoryMib: 2_000 });
  expect(withOnlineSize(usual, { cpus: 2, memoryMib: 1_900 })).toBe(usual);
});

test("a machine without room to grow boots as it always has", () => {
  expect(withRoomFor(usual, { cpus: 2, memoryMib: 2_000 })).toBe(usual);
  expect(offlineParameters(usual)).toEqual([]);
});

test("repeated boots of a sandbox do not enlarge its machine", () => {
  const first = withRoomFor(usual, { cpus: 4, memoryMib: 4_096 });
  expect(maxSize(first)).toEqual({ cpus: 4, memoryMib: 4_176 });
  expect(withRoomFor(usual, maxSize(first))).toEqual(first);
});

test.each([
  [3_072, "memmap=3072M"],
  [3_200, "memmap=4224M"],
])(
  "the kernel's limit for %i MiB is an address, and skips the devices",
  async (memoryMib, limit) => {
    const machine = withRoomFor({ ...usual, memoryMib }, { cpus: 2, memoryMib: 8_192 });
    const dir = mkdtempSync(join(tmpdir(), "tc-memory-"));
    onTestFinished(() => rmSync(dir, { recursive: true }));
    expect((await MICROVM.prepareOfflineMemory(machine, "/dev/null", dir)).parameters).toContain(
      limit,
    );
  },
);

test("the cgroup limits the online part of a machine", () => {
  const machine = withRoomFor(
    { ...usual, cpus: 1, memoryMib: 1_024 },
    { cpus: 4, memoryMib: 4_096 },
  );
  const settings = (cpu_millis?: number) =>
    toCgroupSettings(
      toCgroupName("0a", toResources("kvm", machine, { cpuMillis: 1_000, limits: { cpu_millis } })),
    );
  expect(settings()).toMatchObject({ "cpu.max": "25000 20000", "memory.max": "1312M" });
  expect(settings(500)).toMatchObject({ "cpu.max": "10000 20000" });
});

test("a template's class lets its sandboxes double, and a template with a probe has none", () => {
  const { probe: _probe, ...plain } = webGuest();
  const classOf = (memoryMib: number) => findTemplateClass({ ...plain, memoryMib });
  expect(classOf(512)).toEqual({ bootMib: 128, max: { cpus: 4, memoryMib: 4_096 } });
  expect(classOf(2_000)).toEqual({ bootMib: 2_048, max: { cpus: 4, memoryMib: 4_096 } });
  expect([classOf(4_096)?.max.cpus, classOf(50_000)?.max.cpus, classOf(70_000)]).toEqual([
    16,
    64,
    undefined,
  ]);
  expect(findTemplateClass(webGuest())).toBeUndefined();
});
