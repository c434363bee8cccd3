/** Boots a guest with a configured CPU model, and restores it under another configuration. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";

const work = mkdtempSync(join(tmpdir(), "tc-fixed-cpu-"));
afterAll(() => rmSync(work, { recursive: true }));
beforeAll(() => guestAssets());

describe("the CPU of guests", () => {
  test("can be a fixed model, which its snapshots keep", async () => {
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
