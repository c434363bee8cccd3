/** Snapshots of running guests under real QEMU, and their use. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, readdirSync, rmSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { emptyOverlay } from "../../../src/runtime/disk/qcow2.ts";
import type { DriverSnapshot } from "../../../src/domain/index.ts";
import { listDiskFiles, toQemuImage } from "../../support/disks.ts";
import { fetchGuest, fetchState } from "../../support/guest.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();
const { guest, short, restore, take, processes, templateDir } = on;

describe("a snapshot of a running sandbox", () => {
  test("has only its own files, with a valid disk", async () => {
    const sandbox = await restore("one");
    expect((await fetchState(sandbox, "before")).note).toBe("before");
    const snapshot = await take("one", "snap-1");
    expect(snapshot).toMatchObject({ templateId: "tpl", snapshotId: "snap-1", driver: "qemu" });
    expect(readdirSync(templateDir("snap-1")).sort()).toEqual([
      ...["disk", "memory.base", "memory.layer", expect.stringMatching(/^memory\.pack-/)],
      ...["snapshot.json", "state"],
    ]);

    await on.driver.remove("one");
    const disk = execFileSync("qemu-img", ["check", toQemuImage(listDiskFiles(snapshot.dir))]);
    expect(disk.toString()).toContain("No errors were found");
    expect(existsSync(templateDir("snap-1.new"))).toBe(false);
    await on.driver.removeSnapshot(snapshot);
  });
});

describe("a snapshot that is made self-contained", () => {
  test("has its whole disk in one valid filesystem, and starts from that alone", async () => {
    const sandbox = await restore("alone");
    await fetchState(sandbox, "whole");
    const snapshot = await take("alone", "alone-1");
    await on.driver.remove("alone");
    const to = join(short, "flat.ext4");
    const { snapshot: flat, rootfs } = await on.driver.flattenSnapshot({ snapshot, to });
    expect(rootfs.manifest.sizeBytes).toBe(statSync(to).size);
    expect(statSync(to).size).toBe(statSync(on.rootfsPath).size);
    const { description, files, release } = await on.driver.exportSnapshot(flat);
    // Only the journal's replay has changed something.
    const disk = files.find(({ name }) => name === "disk.qcow2")!.manifest.sizeBytes;
    const empty = emptyOverlay(statSync(to).size).length;
    expect(disk).toBeGreaterThan(empty);
    expect(disk).toBeLessThan(statSync(to).size / 4);
    const dir = templateDir("tpl-2");
    const { versions } = snapshot;
    const made = await on.driver.importSnapshot({
      templateId: "tpl-2",
      versions,
      description,
      files,
      rootfsPath: to,
      dir,
    });
    await release?.();
    expect(made).not.toHaveProperty("snapshotId");
    await on.driver.removeSnapshot(flat);
    const young = await restore("young", made);
    expect(young).toMatchObject({ templateId: "tpl-2" });
    expect((await fetchState(young)).note).toBe("whole");
    await on.driver.remove("young");
    await on.driver.removeSnapshot(made);
    execFileSync("e2fsck", ["-fn", to]);
    rmSync(to);
    await expect(on.driver.flattenSnapshot({ snapshot, to })).rejects.toMatchObject({
      code: "snapshot_not_found",
    });
  });
});

describe("a guest that must flush its file systems first", () => {
  const isOnDisk = (snapshot: DriverSnapshot, word: string) =>
    listDiskFiles(snapshot.dir).some(({ path }) => readFileSync(path).includes(word));
  const takeSynced = async (sandboxId: string, snapshotId: string) => {
    const steps: string[] = [];
    const input = { sandboxId, snapshotId, dir: templateDir(snapshotId), sync: true };
    const onStep = (step: string) => void steps.push(step);
    const snapshot = await on.driver.snapshotSandbox(input, { onStep });
    on.keep(snapshot);
    return { snapshot, steps: steps.join("; ") };
  };

  test("has flushed when it is frozen, also for a daemon that did not start it", async () => {
    const sandbox = await restore("flushing");
    await fetchGuest(sandbox, "/cgi-bin/write?written-just-now");
    const first = await takeSynced("flushing", "first");
    expect(first.steps).toContain("the guest flushed its filesystems in");
    expect(first.snapshot).not.toHaveProperty("unsynced");
    expect(isOnDisk(first.snapshot, "written-just-now")).toBe(true);
    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    for (const word of ["adopted-once", "adopted-twice"]) {
      await fetchGuest(sandbox, `/cgi-bin/write?${word}`);
      const { snapshot, steps } = await takeSynced("flushing", word);
      expect(steps).toContain("the guest flushed its filesystems in");
      expect(isOnDisk(snapshot, word)).toBe(true);
    }
  });
});

describe("a rollback", () => {
  test("leaves the sandbox unchanged if it fails, including its port", async () => {
    const sandbox = await restore("kept");
    await fetchState(sandbox, "before");
    const snapshot = await take("kept", "damaged");
    await fetchState(sandbox, "after");
    truncateSync(join(snapshot.dir, "state"), 2_000);
    const rolling = on.driver.rollback({ sandboxId: "kept", snapshot, guest });
    await expect(rolling).rejects.toMatchObject({ code: "restore_failed" });
    expect((await fetchState(sandbox)).note).toBe("after");
    expect(await processes()).toEqual([sandbox.pid]);
    expect(on.listSandboxFolders()).toEqual(["kept"]);
    const [listed] = await on.driver.list();
    expect(listed).toEqual(sandbox);
  });
});
