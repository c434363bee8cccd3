/** Updates programs under running guests, in an overlay of /usr that only one daemon sees. */
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { listProcesses, untilPoolIsIdle } from "../../src/cli/host-check/processes.ts";
import { copyBuild } from "../support/build.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { QEMU, readQemuVersion } from "../support/host.ts";

const LIBRARIES = "/usr/lib/x86_64-linux-gnu";
const dir = fs.mkdtempSync(join(tmpdir(), "tc-replaced-"));
const assets = join(dir, "dist/daemon/runtime/assets");
let daemon: TestDaemon;

const inOverlay = (path: string) => join(dir, fs.realpathSync(path));
const run = async (sandbox_id: string) =>
  (await daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id })).body;
const readFinding = async (name: string) =>
  (await daemon.items("/v1/doctor")).find(({ check }) => check === name);

async function awaitWarmPids(): Promise<number[]> {
  const list = () => listProcesses(join(daemon.dataDir, "sandboxes/.waiting")).map(Number);
  await expect.poll(list).not.toEqual([]);
  await untilPoolIsIdle({ dataDir: daemon.dataDir });
  return list();
}

beforeAll(async () => {
  for (const name of ["upper", "work", "usr"]) fs.mkdirSync(join(dir, name));
  const layers = `lowerdir=/usr,upperdir=${dir}/upper,workdir=${dir}/work`;
  execFileSync("mount", ["-t", "overlay", "-o", layers, "overlay", join(dir, "usr")]);
  await copyBuild(dir);
  fs.symlinkSync(join(import.meta.dirname, "../../node_modules"), join(dir, "node_modules"));
  const main = join(dir, "dist/daemon/main.js");
  ({ daemon } = await startWebDaemon(["--sandbox-pool-size", "1"], { main }));
  await daemon.stop();
  for (const folder of [dirname(QEMU), LIBRARIES]) daemon.mounts[folder] = inOverlay(folder);
  await daemon.start();
  await run("work");
  await runShell(daemon, "work", "echo kept > /dev/shm/note");
});
afterAll(async () => {
  execFileSync("umount", ["--lazy", join(dir, "usr")]);
  await daemon.remove();
  fs.rmSync(dir, { recursive: true });
});

it("doctor names the versions of QEMU and libslirp, and their packages", async () => {
  const version = execFileSync("dpkg-query", ["-Wf", "${Version}", "libslirp0"]).toString();
  const path = fs.realpathSync(`${LIBRARIES}/libslirp.so.0`);
  expect(await readFinding("libslirp")).toMatchObject({
    detail: `${version.replace(/-.*/, "")} (package libslirp0 ${version}, ${path})`,
  });
  expect((await readFinding("QEMU"))?.["detail"]).toContain(
    `${readQemuVersion()} (package qemu-system-x86 `,
  );
});

it("without an update, a sandbox gets the warm VM, and doctor has no warning", async () => {
  expect(await awaitWarmPids()).toContain((await run("warm"))["pid"]);
  expect(await readFinding("programs")).toMatchObject({ result: "ok" });
  await daemon.request("DELETE", "/v1/sandboxes/warm");
});

it.each([
  ["libslirp", inOverlay(`${LIBRARIES}/libslirp.so.0`)],
  ["libglib-2.0.so", inOverlay(`${LIBRARIES}/libglib-2.0.so.0`)],
  ["the network filter", join(assets, "netfilter-x86-64")],
  ["QEMU's preloaded library", join(assets, "open-shim-x86-64.so")],
  ["QEMU", inOverlay(QEMU)],
])(
  "after an update of %s, no warm VM is used, and doctor's advice renews a sandbox",
  async (name, path) => {
    const warm = await awaitWarmPids();
    fs.copyFileSync(path, `${path}.new`);
    fs.renameSync(`${path}.new`, path);
    const later = await run("later");
    const finding = await readFinding("programs");
    await daemon.request("DELETE", "/v1/sandboxes/later");
    for (const [, command] of String(finding?.["fix"]).matchAll(/`templatecenter (.*?)`/g))
      expect(await daemon.cli(command!.split(" "))).toMatchObject({ code: 0 });

    expect(later).toMatchObject({ status: "RUNNING" });
    expect(warm).not.toContain(later["pid"]);
    expect(finding).toMatchObject({
      result: "warn",
      detail: expect.stringContaining(`1 sandbox still runs what an update has replaced: ${name}`),
    });
    expect(await readFinding("programs")).toMatchObject({ result: "ok" });
    expect(await runShell(daemon, "work", "cat /dev/shm/note")).toBe("kept\n");
  },
);
