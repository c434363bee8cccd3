/** Choice of a host's driver, its guest assets, and the driver without VMs. */
import { createHash } from "node:crypto";
import { execFileSync } from "node:child_process";
import {
  appendFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { installGuestAssets, readGuestAssets } from "../../../src/runtime/guest/guest-assets.ts";
import { guestAssets, guestDir, openDriver, webGuest } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";

const work = mkdtempSync(join(tmpdir(), "tc-select-"));
afterAll(() => rmSync(work, { recursive: true }));
beforeAll(async () => {
  await guestAssets();
});

const sha256 = (path: string) => createHash("sha256").update(readFileSync(path)).digest("hex");

describe("guest assets", () => {
  const copy = join(work, "guest");
  beforeEach(() => {
    rmSync(copy, { recursive: true, force: true });
    cpSync(guestDir, copy, { recursive: true });
  });

  test("are not built again if they are complete", async () => {
    const log = recordingLog();
    const { installed, versions } = await installGuestAssets({ dir: copy, log });
    expect(installed).toBe(false);
    expect(log.lines).toEqual([]);
    expect(versions.kernel_version).toMatch(/-cloud-amd64$/);
  });

  test("describe their content", async () => {
    const { kernel, initramfs, record } = await readGuestAssets(copy);
    expect(sha256(kernel)).toBe(record.files.vmlinuz.sha256);
    expect(sha256(initramfs)).toBe(record.files["initramfs.cpio"].sha256);
    const names = execFileSync("cpio", ["-it", "--quiet"], { input: readFileSync(initramfs) });
    expect(names.toString().split("\n")).toEqual(
      expect.arrayContaining(["init", "agent", "bin/busybox", "modules/virtio_blk.ko"]),
    );
  });

  test("are an error that names the command if they are missing or have another size", async () => {
    truncateSync(join(copy, "vmlinuz"), 100);
    for (const dir of [copy, join(work, "nowhere")]) {
      await expect(readGuestAssets(dir)).rejects.toMatchObject({
        code: "guest_assets_missing",
        message: expect.stringContaining("templatecenter guest install"),
      });
    }
  });

  test("leave nothing incomplete if their installation is cancelled", async () => {
    const dir = join(work, "cancelled");
    const signal = AbortSignal.abort(new Error("no longer wanted"));
    await expect(installGuestAssets({ dir, log: recordingLog(), signal })).rejects.toThrow();
    expect(existsSync(dir)).toBe(false);
    expect(readdirSync(work).filter((name) => name.startsWith(".guest-"))).toEqual([]);
  });
});

describe("the choice of a driver", () => {
  test("falls back to root filesystems with the reason, unless QEMU was configured", async () => {
    const missing = join(work, "no-guest");
    const options = { requested: "auto", guestDir: missing, ownTrial: true } as const;
    const { driver, detail } = await openDriver(join(work, "auto"), options);
    expect(driver.name).toBe("rootfs");
    expect(detail()).toContain("templatecenter guest install");
    await expect(
      openDriver(join(work, "auto"), { ...options, requested: "qemu" }),
    ).rejects.toMatchObject({ code: "driver_unavailable" });
  });

  test.each([
    ["a trial of it", { "qemu-trial.json": "{}" }, false],
    ["a sandbox of it", { "sandboxes/one/vm.json": "{}" }, false],
    ["a snapshot of it", {}, true],
  ])("stays QEMU while it is missing, if there is %s", async (_what, files, hasSnapshots) => {
    const dir = mkdtempSync(join(work, "traces-"));
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      writeFileSync(join(dir, name), text);
    }
    const { driver, failure } = await openDriver(dir, {
      requested: "auto",
      guestDir: join(work, "no-guest"),
      ownTrial: true,
      hasSnapshotsBy: async (name) => hasSnapshots && name === "qemu",
    });
    expect(driver.name).toBe("qemu");
    expect(failure?.()).toContain("templatecenter guest install");
    expect(await driver.probe()).toMatchObject({ available: false });
    await driver.close({ keepSandboxes: true });
  });

  test("refuses a configured QEMU while it is missing, unless it has a sandbox here", async () => {
    const dir = join(work, "by-name");
    const options = { guestDir: join(work, "no-guest"), requested: "qemu" } as const;
    // The result of a trial is stored.
    await expect(openDriver(dir, options)).rejects.toMatchObject({ code: "driver_unavailable" });
    mkdirSync(join(dir, "sandboxes/one"), { recursive: true });
    writeFileSync(join(dir, "sandboxes/one/vm.json"), "{}");
    const { driver } = await openDriver(dir, { ...options, ownTrial: true });
    expect(driver.name).toBe("qemu");
    await driver.close({ keepSandboxes: true });
  });
});

describe("the driver without VMs", () => {
  const dataDir = join(work, "rootfs");
  const rootfsPath = join(work, "some.ext4");
  const open = async () => (await openDriver(dataDir, { requested: "rootfs" })).driver;
  const input = (templateId: string) => ({
    templateId,
    rootfsPath,
    guest: webGuest(),
    dir: join(dataDir, "templates", templateId),
  });

  test("has a replica as long as the root filesystem exists", async () => {
    const driver = await open();
    await expect(driver.makeSnapshot(input("none"))).rejects.toMatchObject({
      code: "snapshot_failed",
    });
    writeFileSync(rootfsPath, "not empty");
    const snapshot = await driver.makeSnapshot(input("tpl"));
    expect(await (await open()).verifySnapshot(snapshot)).toBeUndefined();
    appendFileSync(rootfsPath, "!");
    expect(await driver.verifySnapshot(snapshot)).toBeTypeOf("string");
    await driver.removeSnapshot(snapshot);
    expect(readdirSync(join(dataDir, "templates"))).toEqual([]);
  });

  test("lists sandboxes until they are stopped, also after a restart or with an incomplete record", async () => {
    const driver = await open();
    const snapshot = await driver.makeSnapshot(input("tpl"));
    const dir = join(dataDir, "sandboxes/one");
    const restore = { sandboxId: "one", snapshot, guest: webGuest(), dir };
    const sandbox = await driver.restore(restore);
    expect(sandbox).toMatchObject({ sandboxId: "one", templateId: "tpl", ports: {} });
    await expect(driver.restore(restore)).rejects.toMatchObject({ code: "sandbox_already_exists" });
    mkdirSync(join(dataDir, "sandboxes/half"));
    writeFileSync(join(dataDir, "sandboxes/half/sandbox.json"), "{");
    mkdirSync(join(dataDir, "sandboxes/vm"));
    writeFileSync(join(dataDir, "sandboxes/vm/vm.json"), "{}");

    const next = await open();
    expect(await next.list()).toMatchObject([{ sandboxId: "half", hasLostRecord: true }, sandbox]);
    expect(await next.reap()).toEqual([]);
    // This driver must not remove sandboxes of QEMU.
    expect(readdirSync(join(dataDir, "sandboxes"))).toEqual(["half", "one", "vm"]);
    await next.remove("half");
    await next.remove("one");
    await next.remove("one");
    expect(await next.list()).toEqual([]);
  });
});
