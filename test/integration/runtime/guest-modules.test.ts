/** The modules that guests load on demand, and the script that finds them. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import {
  collectOptionalModules,
  packOptionalModules,
} from "../../../src/runtime/guest/guest-modules.ts";

const work = mkdtempSync(join(tmpdir(), "tc-modules-"));
afterAll(() => rmSync(work, { recursive: true }));

/** An object file that describes itself as modules do. */
function assemble(...info: string[]): Buffer {
  const lines = info.map((text) => `.asciz ${JSON.stringify(text)}\n`);
  execFileSync("as", ["-o", join(work, "module")], {
    input: `.section .modinfo\n${lines.join("")}`,
  });
  return readFileSync(join(work, "module"));
}

const KERNEL = new Map([
  ["bridge", assemble("alias=rtnl-link-bridge", "depends=stp,low-level,built_in")],
  ["stp", assemble("depends=low-level")],
  ["low_level", assemble("depends=")],
  ["loop", assemble("alias=block-major-7-*", "alias=$(reboot)", "alias=shared")],
  ["tun", assemble("alias=shared")],
  ["sound", assemble("depends=")],
]);
const collect = (kernel: ReadonlyMap<string, Buffer>) =>
  collectOptionalModules((name) => Promise.resolve(kernel.get(name)));

test("a guest gets the listed modules that its kernel has, with their dependencies", async () => {
  const [, ...files] = await packOptionalModules(await collect(KERNEL));
  const names = ["bridge", "loop", "low_level", "stp", "tun"];
  expect(files.map(({ path }) => path)).toEqual(names.map((name) => `modules/${name}.ko.gz`));
  expect(gunzipSync(files[0]!.content!)).toEqual(KERNEL.get("bridge"));
});

test.each([
  ["rtnl-link-bridge", "low_level stp bridge"],
  ["low-level", "low_level"],
  ["block-major-7-3", "loop"],
  ["shared", "loop tun"],
  ["$(reboot)", ""],
  ["sound", ""],
])("a request for %s selects: %s", async (name, modules) => {
  const [loader] = await packOptionalModules(await collect(KERNEL));
  // Only the selection runs here, because the rest would load modules into this host's kernel.
  const [selection] = Buffer.from(loader!.content!).toString().split("\nesac\n");
  const script = `${String(selection)}\nesac\necho $modules`;
  const found = spawnSync("/bin/busybox", ["sh", "-c", script, "modprobe", "-q", "--", name]);
  expect([found.stdout.toString().trim(), found.status]).toEqual([modules, modules === "" ? 1 : 0]);
});

test("a module that is cut off is refused by its name", async () => {
  const damaged = new Map([["tun", KERNEL.get("tun")!.subarray(0, 100)]]);
  await expect(collect(damaged)).rejects.toThrow("kernel module tun is damaged");
});
