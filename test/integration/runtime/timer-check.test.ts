/** A guest whose kernel has turned its timer off is booted again. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { TIMER_MARK, TIMER_PARAMETER } from "../../../src/daemon/runtime/guest/guest-init.ts";
import { MICROVM } from "../../../src/daemon/runtime/qemu/machines/microvm.ts";
import { MAX_BOOTS } from "../../../src/daemon/runtime/qemu/timer-check.ts";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";

test("a boot without a timer is repeated, and its log says why", async () => {
  await guestAssets();
  const work = mkdtempSync(join(tmpdir(), "tc-timer-"));
  const { driver } = await openDriver(join(work, "data"));
  onTestFinished(async () => {
    await driver.close({ keepSandboxes: false });
    rmSync(work, { recursive: true });
  });
  await driver.probe();
  expect(MICROVM.kernelParameters("tcg")).toContain(TIMER_PARAMETER);
  const parameters = [...MICROVM.kernelParameters("tcg"), "nolapic_timer"];
  const spy = vi.spyOn(MICROVM, "kernelParameters").mockReturnValue(parameters);
  onTestFinished(() => spy.mockRestore());

  const enough = new AbortController();
  let boots = 0;
  const making = driver.makeSnapshot(
    {
      templateId: "tpl",
      guest: webGuest(),
      rootfsPath: makeGuestRootfs(work),
      dir: join(work, "data/templates/tpl"),
    },
    {
      signal: enough.signal,
      onLog(line) {
        if (line.includes(TIMER_MARK) && ++boots === MAX_BOOTS) enough.abort(new Error("enough"));
      },
    },
  );
  await expect(making).rejects.toThrow("enough");
});
