/** Snapshots of snapshots, copied to another host, aborted, and interrupted by the daemon's end. */
import { once } from "node:events";
import { copyFileSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { realClock } from "../../../src/system/clock.ts";
import { removeForwards } from "../../../src/runtime/qemu/network/forwards.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import type { SnapshotExport } from "../../../src/domain/index.ts";
import { readStart } from "../../support/disks.ts";
import { fetchState, openDriver } from "../../support/guest.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import { shareGuests } from "./guests.ts";
import { scaled } from "../../support/time-scale.ts";

const on = shareGuests();
const { guest, dataDir, short, restore, take, processes, sandboxDir, templateDir } = on;

describe("a snapshot of a running sandbox", () => {
  test("can be taken repeatedly, without deeper disks or leftovers", async () => {
    const sandbox = await restore("often");
    for (const number of [1, 2, 3]) {
      expect((await fetchState(sandbox, `note-${number}`)).note).toBe(`note-${number}`);
      await take("often", `often-${number}`);
    }
    expect(readdirSync(sandboxDir("often")).sort()).toEqual([
      ...["agent.sock", "disk", "driver", "net-control.sock", "net-sockets.sock"],
      ...[
        "origin-memory",
        "origin-state",
        "previous-save",
        "qemu.log",
        "qmp.sock",
        "scratch",
        "vm.json",
      ],
    ]);
    for (const number of [3, 1, 2]) {
      const snapshot = on.taken.get(`often-${number}`)!;
      const back = await on.driver.rollback({ sandboxId: "often", snapshot, guest });
      expect(back.snapshotId).toBe(`often-${number}`);
      expect((await fetchState(back)).note).toBe(`note-${number}`);
      // A snapshot of a sandbox that was started from a snapshot is equivalent.
      const again = await take("often", `again-${number}`);
      const other = await restore(`other-${number}`, again);
      expect((await fetchState(other)).note).toBe(`note-${number}`);
      await on.driver.remove(`other-${number}`);
    }
    expect(await processes()).toHaveLength(1);
  });

  test("needs none of the files that the sandbox was started from", async () => {
    const sandbox = await restore("first");
    await fetchState(sandbox, "kept");
    const snapshot = await take("first", "kept-1");
    const onIt = await restore("second", snapshot);
    const next = await take("second", "kept-2");
    await on.driver.remove("first");
    await on.driver.removeSnapshot(snapshot);
    expect((await fetchState(onIt)).note).toBe("kept");
    // The files have no names any more, but the sandbox still has them open.
    const last = await take("second", "kept-3");
    await on.driver.remove("second");
    for (const from of [next, last]) {
      expect(await on.driver.verifySnapshot(from)).toBeUndefined();
      const third = await restore("third", from);
      expect((await fetchState(third)).note).toBe("kept");
      await on.driver.remove("third");
    }
  });

  test("leaves nothing if it is aborted, and the sandbox continues", async () => {
    const sandbox = await restore("wanted");
    const steps = ["saving the pages that the guest has changed", "the guest was paused"];
    for (const step of steps) {
      const abort = new AbortController();
      const onStep = (said: string) => {
        if (said.startsWith(step)) abort.abort(new Error("no longer wanted"));
      };
      const input = { sandboxId: "wanted", snapshotId: "cut", dir: templateDir("cut") };
      const taking = on.driver.snapshotSandbox(input, { signal: abort.signal, onStep });
      await expect(taking).rejects.toThrow("no longer wanted");
      expect(
        readdirSync(join(dataDir, "templates")).filter((one) => one.startsWith("cut")),
      ).toEqual([]);
      expect((await fetchState(sandbox, step.split(" ")[0])).note).toBe(step.split(" ")[0]);
    }
    await expect(take("nobody", "none")).rejects.toMatchObject({ code: "sandbox_not_found" });
  });

  test("starts on another host from its files, none of which contains a path", async () => {
    const sandbox = await restore("here");
    await fetchState(sandbox, "carried");
    const snapshot = await take("here", "carried");
    const { description, files } = await on.driver.exportSnapshot(snapshot);
    expect(files.map(({ name }) => name).sort()).toEqual(["disk.qcow2", "memory", "state"]);
    for (const { path, digest, manifest } of files) {
      expect(digest).toMatch(/^sha256:[0-9a-f]{64}$/);
      expect(manifest.sizeBytes).toBe(statSync(path).size);
      expect((await readStart(path)).includes(short)).toBe(false);
    }
    const otherDir = join(short, "other");
    const rootfs = join(otherDir, "rootfs.ext4");
    mkdirSync(otherDir);
    copyFileSync(on.rootfsPath, rootfs);
    const { driver: other } = await openDriver(otherDir);
    const input = {
      templateId: "tpl",
      snapshotId: "carried",
      versions: snapshot.versions,
      description,
      files,
      rootfsPath: rootfs,
      dir: join(otherDir, "templates/carried"),
    };
    const lacking = { ...input, files: files.slice(1) };
    await expect(other.importSnapshot(lacking)).rejects.toMatchObject({ code: "snapshot_failed" });
    const imported = await other.importSnapshot(input);
    await on.driver.remove("here");
    await on.driver.removeSnapshot(snapshot);
    expect(await other.verifySnapshot(imported)).toBeUndefined();
    const dir = join(otherDir, "sandboxes/there");
    const there = await other.restore({ sandboxId: "there", snapshot: imported, guest, dir });
    expect((await fetchState(there)).note).toBe("carried");
    const digests = async (of: Promise<SnapshotExport>) =>
      (await of).files.map(({ digest }) => digest).sort();
    expect(await digests(other.exportSnapshot(imported))).toEqual(
      files.map(({ digest }) => digest).sort(),
    );
    await other.close({ keepSandboxes: false });
    await expect(on.driver.exportSnapshot(snapshot)).rejects.toMatchObject({
      code: "snapshot_not_found",
    });
  });
});

describe("after a kill of the daemon", () => {
  const settled = async () => {
    const { driver: next } = await openDriver(dataDir);
    const [sandbox, ...others] = await next.list();
    expect(others).toEqual([]);
    expect((await fetchState(sandbox!)).note).toBe("as built");
    await next.reap();
    expect(await processes()).toEqual([sandbox!.pid]);
    expect(on.listSandboxFolders()).toEqual(["survivor"]);
    return { next, sandbox: sandbox! };
  };

  test.each([
    "saving the pages that the guest has changed",
    "the guest was paused",
    "taken",
    "restoring beside",
    "switching",
    "rolled back",
  ])(
    "at the step '%s', its sandbox is found in order and can be snapshotted",
    async (step) => {
      await restore("survivor");
      await on.driver.close({ keepSandboxes: true });
      const args = [dataDir, "survivor", JSON.stringify(on.template)];
      const child = await startTypeScript("integration/runtime/snapshot-process.ts", args);
      let said = "";
      child.stdout!.on("data", (bytes: Buffer) => {
        said += bytes.toString();
        if (said.includes(step)) child.kill("SIGKILL");
      });
      const errors: Buffer[] = [];
      child.stderr!.on("data", (bytes: Buffer) => errors.push(bytes));
      await once(child, "exit");
      expect(said, Buffer.concat(errors).toString()).toContain(step);
      const { next } = await settled();
      const left = readdirSync(join(dataDir, "templates"));
      expect(left.filter((name) => name.endsWith(".new"))).toEqual([]);
      on.driver = next;
      const snapshot = await take("survivor", "of-survivor");
      const back = await on.driver.rollback({ sandboxId: "survivor", snapshot, guest });
      expect((await fetchState(back)).note).toBe("as built");
      for (const name of left.filter((one) => one.startsWith("killed-"))) {
        rmSync(templateDir(name), { recursive: true });
      }
    },
    scaled(60_000),
  );

  test("during a pause, or without its ports, the guest continues unchanged", async () => {
    const sandbox = await restore("survivor");
    await on.driver.close({ keepSandboxes: true });
    const qmp = await Qmp.open(join(sandboxDir("survivor"), "qmp.sock"), realClock);
    await qmp.execute("stop");
    await removeForwards(qmp, sandbox.ports);
    qmp.close();
    const { next, sandbox: found } = await settled();
    expect(found).toEqual(sandbox);
    on.driver = next;
  });

  test("between the two renames of a rollback, the new VM gets the sandbox's folder", async () => {
    const sandbox = await restore("survivor");
    await on.driver.close({ keepSandboxes: true });
    mkdirSync(join(dataDir, "sandboxes/.gone-survivor"));
    renameSync(sandboxDir("survivor"), join(dataDir, "sandboxes/.next-survivor"));
    const { next, sandbox: found } = await settled();
    expect(found).toEqual(sandbox);
    on.driver = next;
  });
});
