import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findDriver, isLeftover } from "../../../../../src/runtime/vm/folders/sandbox-folders.ts";

test.each<[string, Record<string, string>, string | undefined]>([
  ["its name, whatever else is there", { driver: "exec\n", "vm.json": "{}" }, "exec"],
  ["a name that only a later release knows", { driver: "other\n" }, "other"],
  ["its files, if a power cut has emptied the name", { driver: "", "vm.json": "{}" }, "qemu"],
  ["its files in a folder of 0.1.0", { "sandbox.json": "{}" }, "rootfs"],
  ["nothing in an empty folder", {}, undefined],
])("a sandbox's driver is known by %s", async (_what, files, driver) => {
  const dir = mkdtempSync(join(tmpdir(), "tc-folder-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text);
  expect(await findDriver(dir)).toBe(driver);
  expect(await isLeftover(dir, "qemu")).toBe(driver === undefined);
});
