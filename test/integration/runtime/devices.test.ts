/** What QEMU offers to a guest, on both machine types. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type DriverVolume, MAX_SANDBOX_VOLUMES } from "../../../src/domain/index.ts";
import { needsUnusedDevices } from "../../../src/runtime/old-guests/devices.ts";
import { webGuest } from "../../support/guest.ts";
import { readDevices } from "../../support/vm-devices.ts";
import { bootGuests, shareGuests, shell } from "./guests.ts";
import { prepareVolume, stopSandbox } from "./mounted-volumes.ts";

const NAMES = Array.from({ length: MAX_SANDBOX_VOLUMES }, (_, index) => `v${index + 10}`);

describe.each([
  ["amd64", () => shareGuests()],
  ["arm64", () => bootGuests(webGuest({ architecture: "arm64" }))],
])("a new %s guest", (_name, open) => {
  const on = open();

  test("has no unused devices, ROMs or mergeable pages, also after a pause", async () => {
    const expectMinimal = async () => {
      expect(await shell(on.driver, "sb", "echo runs")).toBe("runs\n");
      const { names, ...others } = await readDevices(on.sandboxDir("sb"));
      expect(names).toContain("virtio-net-device");
      expect(names).not.toContain("kvmvapic");
      expect(others).toEqual({ serialPorts: 2, optionRoms: [] });
      const [pid] = await on.processes();
      expect(readFileSync(`/proc/${pid!}/smaps`, "utf8").match(/^VmFlags:.* mg /gm)).toBeNull();
    };
    await on.restore("sb");
    await expectMinimal();
    await on.driver.pause({ sandboxId: "sb" });
    await on.driver.resume({ sandboxId: "sb", guest: on.guest });
    await expectMinimal();
  });

  test("gets 16 volumes by a restart, and by a boot from a snapshot", async () => {
    const [{ driver, guest }, sandboxId] = [on, "many"];
    const volumes: DriverVolume[] = [];
    for (const name of NAMES) volumes.push(await prepareVolume(on, name, `/v/${name}`));
    await stopSandbox(on, await on.restore(sandboxId));
    await driver.restart!({ sandboxId, guest, volumes });
    await driver.pause({ sandboxId });
    await driver.resume({ sandboxId, guest });
    await shell(driver, sandboxId, "cd /v; for name in *; do echo $name > $name/note; done");
    await driver.remove(sandboxId);

    await driver.restore({
      sandboxId,
      snapshot: on.template,
      guest,
      dir: on.sandboxDir(sandboxId),
      volumes: volumes.toReversed(),
      from: "disk",
    });
    expect(await shell(driver, sandboxId, "cat /v/*/note")).toBe(`${NAMES.join("\n")}\n`);
  });

  test("gains no devices by bytes that look like the section of an earlier release", () => {
    const state = readFileSync(join(on.template.dir, "state"));
    const section = Buffer.from(`virtio-console\0\0\0\0\0\0\0\x03${"\0".repeat(39)}\x40`);
    expect(needsUnusedDevices(section)).toBe(true);
    expect(needsUnusedDevices(section.subarray(0, 30))).toBe(true);
    expect(needsUnusedDevices(Buffer.concat([section, state, section]))).toBe(false);
  });
});
