/** Real guests that have ended, whose disks are read and booted again. */
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import type { DriverSandbox } from "../../../src/domain/index.ts";
import { createDisks, listDiskFiles } from "../../support/disks.ts";
import { fetchState, webGuest } from "../../support/guest.ts";
import { shareGuests, shell } from "./guests.ts";

const on = shareGuests();
const { guest } = on;

const sh = (sandboxId: string, line: string) => shell(on.driver, sandboxId, line);

/** Ends the VM while no driver watches, as a reboot of the host does. */
async function lose({ sandboxId, pid }: DriverSandbox): Promise<void> {
  await on.driver.close({ keepSandboxes: true });
  process.kill(pid!, "SIGKILL");
  await on.openAgain();
  await expect.poll(() => on.driver.ended()).toMatchObject([{ sandboxId }]);
}

const readOverlay = (sandboxId: string) =>
  readFileSync(listDiskFiles(on.sandboxDir(sandboxId))[0]!.path);

test("a resumed sandbox keeps its work through reads, a failed start, a start and a fork", async () => {
  const sandboxId = "one";
  await on.restore(sandboxId);
  await expect(on.driver.restart?.({ sandboxId, guest })).rejects.toMatchObject({
    code: "sandbox_not_found",
  });
  await sh(sandboxId, "echo mine > /srv/note; sync");
  // All its work is now in the backing disk, and its own overlay may be empty.
  await on.driver.pause({ sandboxId });
  const before = await on.driver.resume({ sandboxId, guest });
  await lose(before);
  const overlay = readOverlay(sandboxId);

  const files = on.driver.stoppedFiles!(sandboxId);
  expect((await buffer(await files.read("/srv/note"))).toString()).toBe("mine\n");
  expect((await files.folders.list("/srv")).map(({ name }) => name)).toContain("note");
  await expect(files.stat("/nothing")).rejects.toMatchObject({ code: "file_not_found" });
  expect(await on.driver.reap(new Set([sandboxId]))).toEqual([]);

  const failing = webGuest({ command: ["/bin/sh", "-c"], args: ["echo no > /srv/note; exit 7"] });
  await expect(on.driver.restart?.({ sandboxId, guest: failing })).rejects.toMatchObject({
    code: "restore_failed",
    message: expect.stringContaining("is still stopped") as unknown,
    meta: { hint: expect.stringContaining("--idle") as unknown },
  });
  // If the guest has written since its resume, the start has appended hashes to the overlay.
  expect(readOverlay(sandboxId).subarray(0, overlay.length).equals(overlay)).toBe(true);

  const after = await on.driver.restart!({ sandboxId, guest });
  expect(after.ports).toEqual(before.ports);
  expect((await fetchState(after)).note).toBe("mine");
  expect(on.listSandboxFolders()).toEqual([sandboxId]);
  expect(await on.processes()).toEqual([after.pid]);
  const copies = [{ sandboxId: "copy", dir: on.sandboxDir("copy") }];
  const [copy] = await on.driver.fork({ sandboxId, copies, guest });
  expect((await fetchState(copy as DriverSandbox)).note).toBe("mine");
});

test("an idle start leaves out a command that fails, and mounts the volumes again", async () => {
  const sandboxId = "two";
  const path = join(on.dataDir, "volumes/data.ext4");
  mkdirSync(join(on.dataDir, "volumes"), { recursive: true });
  await createDisks().images.make(path, 64 * 1_048_576);
  const volumes = [{ name: "data", path, mountPath: "/data", readOnly: false }];
  const dir = on.sandboxDir(sandboxId);
  const first = await on.driver.restore({ sandboxId, snapshot: on.template, guest, dir, volumes });
  await sh(sandboxId, "echo kept > /data/note; rm /bin/httpd; sync");
  await lose(first);
  const started = await on.driver.restart!({ sandboxId, guest, volumes, isIdle: true });
  expect(started.volumes).toEqual(volumes);
  expect(await sh(sandboxId, "cat /data/note; [ -e /bin/httpd ] || echo gone")).toBe(
    "kept\ngone\n",
  );
});
