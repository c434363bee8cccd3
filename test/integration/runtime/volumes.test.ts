/** Real guests with volumes. */
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { readDisk } from "../../../src/runtime/disk/disk-folder.ts";
import { readSuperblock } from "../../../src/runtime/disk/superblock.ts";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import type { DriverVolume, ProcessOutput } from "../../../src/domain/index.ts";
import { diskIo } from "../../support/disks.ts";
import { webGuest } from "../../support/guest.ts";
import { shareGuests } from "./guests.ts";

const BYTES = 64 * 1_048_576;
const isClean = async (path: string) =>
  (await readSuperblock(diskIo, readDisk(volumeDisk(path))))?.isClean;
const guest = webGuest({ user: "1000:1000" });
const on = shareGuests();

/** Describes a volume for a sandbox, and creates it unless it exists. */
async function volume(name: string, more: Partial<DriverVolume> = {}): Promise<DriverVolume> {
  const dir = join(on.dataDir, "volumes");
  mkdirSync(dir, { recursive: true });
  const path = join(dir, `${name}.ext4`);
  if (!existsSync(volumeDisk(path).dir)) await on.images.make(path, BYTES);
  return { name, path, mountPath: "/data", readOnly: false, ...more };
}

const start = (sandboxId: string, ...volumes: readonly DriverVolume[]) =>
  on.driver.restore({
    sandboxId,
    snapshot: on.template,
    guest,
    dir: on.sandboxDir(sandboxId),
    volumes,
  });

/** Runs a line of shell in the sandbox, and returns what it prints. */
async function sh(sandboxId: string, line: string, user = ""): Promise<string> {
  const words = ["/bin/busybox", "sh", "-c", `exec 2>&1; ${line}`];
  const access = await on.driver.guest(sandboxId);
  const output = (await access.start({ argv: words, env: [], user, workingDir: "/" })).output();
  const parts: ProcessOutput[] = [];
  for (;;) {
    const next = await output.next();
    if (next.done === true) return Buffer.concat(parts.map(({ bytes }) => bytes)).toString();
    parts.push(next.value);
  }
}

describe("a volume", () => {
  test("has in the next sandbox what the last one wrote, and belongs to its user", async () => {
    const data = await volume("data");
    const inner = await volume("inner", { mountPath: "/data/inner/deep" });
    await start("first", inner, data);
    expect(await sh("first", "echo mine > /data/note; cat /data/note", "1000")).toBe("mine\n");
    await sh("first", "echo inner > /data/inner/deep/note");
    await sh("first", "(while :; do echo x; done) > /data/open &");
    expect((await on.driver.list())[0]?.volumes).toEqual([inner, data]);
    await on.driver.remove("first");
    for (const { path } of [data, inner]) expect(await isClean(path)).toBe(true);

    await start("second", data);
    expect(await sh("second", "cat /data/note")).toBe("mine\n");
    expect(await sh("second", "cat /data/inner/deep/note")).toContain("No such file");
  });

  test("can be read by many sandboxes, of which none can write", async () => {
    const data = await volume("shared");
    await start("writer", data);
    await sh("writer", "echo for all > /data/note");
    // The driver's own check, below that of the daemon.
    await expect(start("other", data)).rejects.toMatchObject({ code: "restore_failed" });
    await on.driver.remove("writer");

    const reading = { ...data, readOnly: true };
    await Promise.all([start("reader-1", reading), start("reader-2", reading)]);
    for (const id of ["reader-1", "reader-2"]) {
      expect(await sh(id, "cat /data/note; echo x > /data/note")).toMatch(/^for all\n.*Read-only/);
      const forced = "busybox mount -o remount,rw /data; echo x > /data/note; cat /data/note";
      expect(await sh(id, forced)).toMatch(/\nfor all\n$/);
    }

    expect((await on.driver.list()).map(({ sandboxId }) => sandboxId).sort()).toEqual([
      ...["reader-1", "reader-2"],
    ]);
  });

  test("keeps what was synced when its sandbox is killed, also for readers", async () => {
    const data = await volume("killed");
    const { pid } = await start("victim", data);
    await sh("victim", "echo synced > /data/note; busybox sync");
    process.kill(pid!, "SIGKILL");
    await expect.poll(() => on.driver.list()).toEqual([]);
    await on.driver.remove("victim");
    expect(await isClean(data.path)).toBe(false);
    const reading = { ...data, readOnly: true };
    await Promise.all([start("reader-1", reading), start("reader-2", reading)]);
    for (const id of ["reader-1", "reader-2"]) {
      expect(await sh(id, "cat /data/note")).toBe("synced\n");
    }
  });

  test("stays with a paused sandbox, also when another daemon resumes it", async () => {
    const data = await volume("paused");
    await start("sleeper", data);
    await sh("sleeper", "echo one > /data/note; (exec 3>>/data/open; sleep 2; echo two >&3) &");
    await on.driver.pause({ sandboxId: "sleeper" });
    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    expect(await on.driver.paused()).toMatchObject([{ sandboxId: "sleeper", volumes: [data] }]);
    await on.driver.resume({ sandboxId: "sleeper", guest });
    expect(await sh("sleeper", "cat /data/note")).toBe("one\n");
    await expect.poll(() => sh("sleeper", "cat /data/open")).toBe("two\n");

    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    expect(await on.driver.list()).toMatchObject([{ sandboxId: "sleeper", volumes: [data] }]);
    await sh("sleeper", "echo late > /data/note");
    await on.driver.remove("sleeper");
    expect(await isClean(data.path)).toBe(true);
    await start("next", data);
    expect(await sh("next", "cat /data/note /data/open")).toBe("late\ntwo\n");
    // Everything that a paused sandbox wrote is there, even if it is never resumed.
    await sh("next", "echo last > /data/note");
    await on.driver.pause({ sandboxId: "next" });
    await on.driver.remove("next");
    await start("after", data);
    expect(await sh("after", "cat /data/note")).toBe("last\n");
  });

  test("prevents copies of its sandbox's memory, which runs on", async () => {
    await start("one", await volume("alone"));
    const refusal = { code: "sandbox_has_volumes", message: expect.stringContaining("(alone)") };
    await expect(on.take("one", "snap-1")).rejects.toMatchObject(refusal);
    const copies = [{ sandboxId: "copy", dir: on.sandboxDir("copy") }];
    const forking = on.driver.fork({ sandboxId: "one", copies, guest });
    await expect(forking).rejects.toMatchObject(refusal);
    const back = on.driver.rollback({ sandboxId: "one", snapshot: on.template, guest });
    await expect(back).rejects.toMatchObject(refusal);
    expect(await sh("one", "echo on > /data/note; cat /data/note")).toBe("on\n");
  });

  test("is available to sandboxes from a sandbox's snapshot, also at another node", async () => {
    await on.restore("plain");
    expect(await sh("plain", "ls /dev/vd*; busybox ls /sys/block")).not.toMatch(/vdb/);
    const snapshot = await on.take("plain", "snap-2");
    const { description, files } = await on.driver.exportSnapshot(snapshot);
    const moved = await on.driver.importSnapshot({
      templateId: "tpl",
      snapshotId: "snap-3",
      versions: snapshot.versions,
      description,
      files,
      rootfsPath: on.rootfsPath,
      dir: on.templateDir("snap-3"),
    });
    const volumes = [await volume("moved")];
    for (const [sandboxId, of] of [
      ["from-own", snapshot],
      ["from-moved", on.keep(moved)],
    ] as const) {
      const dir = on.sandboxDir(sandboxId);
      await on.driver.restore({ sandboxId, snapshot: of, guest, dir, volumes });
      await sh(sandboxId, `echo ${sandboxId} >> /data/note`);
      await on.driver.remove(sandboxId);
    }
    await start("last", ...volumes);
    expect(await sh("last", "cat /data/note")).toBe("from-own\nfrom-moved\n");
  });

  test("is one of at most three of a sandbox whose saved programs continue", async () => {
    const all = await Promise.all(
      ["a", "b", "c", "d"].map((name) => volume(name, { mountPath: `/${name}` })),
    );
    await expect(start("four", ...all)).rejects.toMatchObject({
      code: "invalid_request",
      message: expect.stringContaining("--boot"),
    });
    await start("three", ...all.slice(0, 3));
    await sh("three", "for one in a b c; do echo $one > /$one/note; done");
    await on.driver.remove("three");
    await start("three", ...all.slice(1, 3).reverse());
    expect(await sh("three", "cat /b/note /c/note")).toBe("b\nc\n");
  });
});
