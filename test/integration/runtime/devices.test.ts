/** What QEMU offers to a guest, on both machine types. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { needsUnusedDevices } from "../../../src/runtime/old-guests/devices.ts";
import { webGuest } from "../../support/guest.ts";
import { readDevices } from "../../support/vm-devices.ts";
import { bootGuests, shell } from "./guests.ts";

describe.each(["amd64", "arm64"] as const)("a new %s guest", (architecture) => {
  const guests = bootGuests(webGuest({ architecture }));

  test("has no unused devices, ROMs or mergeable pages, also after a pause", async () => {
    const expectMinimal = async () => {
      expect(await shell(guests.driver, "sb", "echo runs")).toBe("runs\n");
      const { names, ...others } = await readDevices(guests.sandboxDir("sb"));
      expect(names).toContain("virtio-net-device");
      expect(names).not.toContain("kvmvapic");
      expect(others).toEqual({ serialPorts: 2, optionRoms: [] });
      const [pid] = await guests.processes();
      expect(readFileSync(`/proc/${pid!}/smaps`, "utf8").match(/^VmFlags:.* mg /gm)).toBeNull();
    };
    await guests.restore("sb");
    await expectMinimal();
    await guests.driver.pause({ sandboxId: "sb" });
    await guests.driver.resume({ sandboxId: "sb", guest: guests.guest });
    await expectMinimal();
  });

  test("gains no devices by bytes that look like the section of an earlier release", () => {
    const state = readFileSync(join(guests.template.dir, "state"));
    const section = Buffer.from(`virtio-console\0\0\0\0\0\0\0\x03${"\0".repeat(39)}\x40`);
    expect(needsUnusedDevices(section)).toBe(true);
    expect(needsUnusedDevices(section.subarray(0, 30))).toBe(true);
    expect(needsUnusedDevices(Buffer.concat([section, state, section]))).toBe(false);
  });
});
