/** A guest stops when the host's disk is full, and continues when there is space. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { openDriver, webGuest } from "../../support/guest.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { Guests, shell } from "./guests.ts";

const DISK_BYTES = 640 * 1024 * 1024;
let disk: SmallDisk;
let on: Guests;

beforeAll(async () => {
  disk = await SmallDisk.make(DISK_BYTES);
  on = new Guests(webGuest(), disk.path);
  await on.start();
});
afterAll(async () => {
  await on.clear();
  await on.end();
  await disk.remove();
});

test("a sandbox that was stopped by a full disk outlives the daemon and loses nothing", async () => {
  await on.restore("paused");
  await on.driver.pause({ sandboxId: "paused" });
  const resume = () => on.driver.resume({ sandboxId: "paused", guest: on.guest });
  const sandbox = await on.restore("full");
  const note = "its guest is paused: the host's disk is full";
  await disk.fill();
  const { host, port } = sandbox.ports["80"]!;
  const written = fetch(`http://${host}:${port}/cgi-bin/fill`).then((answer) => answer.text());
  await expect.poll(() => on.driver.list()).toEqual([{ ...sandbox, note }]);

  const expectRefusals = async () => {
    const { driver, guest, template: snapshot } = on;
    for (const operation of [
      resume,
      () => on.restore("new"),
      () => driver.guest("full"),
      () => driver.pause({ sandboxId: "full" }),
      () => on.take("full", "snap"),
      () => driver.rollback({ sandboxId: "full", snapshot, guest }),
      () => driver.resize!("full", guest),
    ]) {
      await expect(operation()).rejects.toThrow("the host's disk is full");
    }
  };
  await expectRefusals();

  await on.driver.close({ keepSandboxes: true });
  on.driver = (await openDriver(on.dataDir, { log: on.log })).driver;
  expect(await on.driver.list()).toEqual([{ ...sandbox, note }]);
  expect(await on.driver.reap()).toEqual([]);
  await expectRefusals();
  await disk.free();
  await expect.poll(() => on.driver.list()).toEqual([sandbox]);
  expect(await written).toBe("written");
  expect(await shell(on.driver, "full", "echo up")).toBe("up\n");
  await resume();
});
