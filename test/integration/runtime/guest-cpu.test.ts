/** The CPU that guests see, which a snapshot's memory depends on. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { acceptsCpu, queryHostCpu } from "../../../src/daemon/runtime/qemu/host-cpu.ts";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { longTest } from "../../support/long.ts";

const work = mkdtempSync(join(tmpdir(), "tc-cpu-"));
afterAll(() => rmSync(work, { recursive: true }));
beforeAll(() => guestAssets());

describe("the CPU of guests", () => {
  const deps = { program: "qemu-system-x86_64", accelerator: "tcg", clock: realClock } as const;
  const ask = (cpu: string) => queryHostCpu({ ...deps, cpu, stateDir: join(work, "cpu") });

  test("is described by its model and features, equally each time", async () => {
    const [first, again, other] = await Promise.all([
      ask("max"),
      ask("max"),
      ask("Skylake-Server-v1"),
    ]);
    expect(first.digest).toMatch(/^max [0-9a-f]{16}$/);
    expect(again).toEqual(first);
    expect(first.nested).toEqual(expect.arrayContaining(["svm", "npt"]));
    expect(first.models.join()).toMatch(/Westmere-v1.*Nehalem-v1.*qemu64-v1/);
    expect(other.identity).toBe("GenuineIntel/6/85/4/13/2147483656");
    expect(other.missing).toContain("avx512f");
    expect([...other.features, ...other.offered]).not.toContain("avx512f");
    await expect(ask("none")).rejects.toMatchObject({ code: "driver_unavailable" });
  });

  test.each([
    ["qemu64,avx512f=on", true],
    ["qemu64,avx512f=on,enforce=on", false],
  ])("%s is accepted by QEMU: %s", async (cpu, isAccepted) => {
    expect(await acceptsCpu({ ...deps, cpu, stateDir: join(work, "cpu") })).toBe(isAccepted);
  });

  longTest("can be a fixed model, which its snapshots keep", async () => {
    const dir = join(work, "fixed");
    const fixed = await openDriver(dir, { cpu: "Nehalem-v1", ownTrial: true });
    await fixed.driver.probe();
    expect((await fixed.driver.versions()).extra["cpu_model"]).toMatch(/^Nehalem-v1 of QEMU/);
    const rootfsPath = makeGuestRootfs(work);
    const guest = webGuest();
    const template = { templateId: "tpl", guest, rootfsPath, dir: join(dir, "templates/tpl") };
    const snapshot = await fixed.driver.makeSnapshot(template);
    await fixed.driver.close({ keepSandboxes: false });
    // The next daemon is configured with another model.
    const next = await openDriver(dir, { ownTrial: true });
    const sandbox = { sandboxId: "sb", snapshot, guest, dir: join(dir, "sandboxes/sb") };
    const { ports } = await next.driver.restore(sandbox);
    expect(Object.keys(ports)).toEqual(["80"]);
    await next.driver.close({ keepSandboxes: false });
  });
});
