/** A plain folder stands in for the cgroup, because tests may not change the host's cgroups. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import {
  changeSettings,
  currentSettings,
  removeIfEmpty,
} from "../../../../../src/runtime/vm/cgroups/cgroup-files.ts";
import { toCgroupName } from "../../../../../src/runtime/vm/cgroups/cgroup-settings.ts";

const named = (memoryMib: number) => toCgroupName("0a", { cpuMillis: 1_000, memoryMib, cpus: 4 });

test("the limits after a resize outlast the daemon, also a crash in the next resize", async () => {
  const dir = mkdtempSync(join(tmpdir(), "tc-cgroup-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "memory.max"), "");
  writeFileSync(join(dir, "cgroup.events"), "populated 1\nfrozen 0\n");
  const limit = async () => (await currentSettings(dir, named(128)))["memory.max"];
  expect(await limit()).toBe("388M");

  for (const memoryMib of [512, 1_024]) await changeSettings(dir, named(memoryMib), 7);
  await removeIfEmpty(dir);
  expect(readdirSync(dir).sort()).toEqual(["cgroup.events", "memory.max", named(1_024)]);
  expect([readFileSync(join(dir, "memory.max"), "utf8"), await limit()]).toEqual([
    "1312M",
    "1312M",
  ]);

  mkdirSync(join(dir, named(2_048)));
  expect(await limit()).toBe("2368M");
});
