/** Running sandboxes with any fault are kept, by this driver and by the next. */
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import type { DriverSandbox, RuntimeDriver } from "../../../src/domain/index.ts";
import { fetchState, openDriver } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();
const { dataDir, restore, processes, sandboxDir, templateDir } = on;

const seen = async (driver: RuntimeDriver) =>
  (await driver.list()).map(({ sandboxId, note }) => [sandboxId, note]);

/** Expects that actions which need the sandbox's QEMU fail while it is unusable. */
async function expectRefusals(driver: RuntimeDriver, sandboxId: string): Promise<void> {
  const refused = { code: "sandbox_unavailable" };
  const dir = templateDir("snap");
  const freezing = driver.snapshotSandbox({ sandboxId, snapshotId: "snap", dir });
  await expect(freezing).rejects.toMatchObject(refused);
  const back = driver.rollback({ sandboxId, snapshot: on.template, guest: on.guest });
  await expect(back).rejects.toMatchObject(refused);
  expect(existsSync(dir)).toBe(false);
}

describe("a sandbox", () => {
  test("is listed with a note while its QEMU does not respond", async () => {
    const sandbox = await restore("hung");
    const { driver: next } = await openDriver(dataDir);
    process.kill(sandbox.pid!, "SIGSTOP");
    expect(await next.list()).toEqual([{ ...sandbox, note: "its QEMU does not respond" }]);
    await expectRefusals(next, "hung");
    expect(await next.reap()).toEqual([]);
    process.kill(sandbox.pid!, "SIGCONT");
    await expect.poll(() => next.list()).toEqual([sandbox]);
    expect((await fetchState(sandbox)).note).toBe("as built");

    process.kill(sandbox.pid!, "SIGSTOP");
    await next.remove("hung");
    expect(await processes()).toEqual([]);
    expect(existsSync(sandboxDir("hung"))).toBe(false);
    await next.close({ keepSandboxes: true });
  });

  test("stays paused if an operator paused it, and says so", async () => {
    const sandbox = await restore("paused");
    const qmp = await Qmp.open(join(sandboxDir("paused"), VM_FILES.qmp), realClock);
    await qmp.execute("stop");
    const note = "its guest is paused: QEMU reports paused";
    await expect.poll(() => seen(on.driver)).toEqual([["paused", note]]);
    await expectRefusals(on.driver, "paused");
    await qmp.execute("cont");
    qmp.close();
    await expect.poll(() => seen(on.driver)).toEqual([["paused", undefined]]);
    expect((await fetchState(sandbox)).note).toBe("as built");
  });

  test("is identified by its process if its record is damaged", async () => {
    const sandbox = await restore("unread");
    writeFileSync(join(sandboxDir("unread"), "vm.json"), '{"format":');
    const { driver: next } = await openDriver(dataDir);
    const [found, ...others] = await next.list();
    expect(others).toEqual([]);
    expect(found).toMatchObject({ sandboxId: "unread", pid: sandbox.pid, hasLostRecord: true });
    await expectRefusals(next, "unread");
    expect(await next.reap()).toEqual([]);
    expect((await fetchState(sandbox)).note).toBe("as built");
    await next.remove("unread");
    expect(await processes()).toEqual([]);
    await next.close({ keepSandboxes: true });
  });

  test("keeps its disk after its process has died, even if it has written nothing", async () => {
    const written: DriverSandbox = await restore("written");
    // Taking a snapshot makes the guest write out its data.
    await fetchState(written, "mine");
    const dir = templateDir("synced");
    const input = { sandboxId: "written", snapshotId: "synced", dir, sync: true };
    on.keep(await on.driver.snapshotSandbox(input));
    process.kill(written.pid!, "SIGKILL");
    // Killed before the guest's filesystem writes anything by itself.
    const blank = await restore("blank");
    process.kill(blank.pid!, "SIGKILL");
    await expect.poll(processes).toEqual([]);

    const { driver: next } = await openDriver(dataDir);
    expect(await next.list()).toEqual([]);
    expect(await next.ended()).toEqual([blank, written].map((one) => ({ ...one, pid: undefined })));
    expect(await next.reap()).toEqual([]);
    expect(on.listSandboxFolders()).toEqual(["blank", "written"]);
    const started = await next.restart!({ sandboxId: "blank", guest: on.guest });
    expect((await fetchState(started)).note).toBe("as built");
    await next.remove("blank");
    await next.remove("written");
    expect(readdirSync(join(dataDir, "sandboxes"))).toEqual([".bases"]);
    await next.close({ keepSandboxes: true });
  });
});
