/**
 * A program that prints the seconds which this host needs to boot a small guest and save it. It
 * leaves the host's trial and the built executable behind, so that no test file waits for them.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { errorText } from "../../src/domain/index.ts";
import { buildExecutable } from "../support/build.ts";
import { makeGuestRootfs, openDriver, webGuest } from "../support/guest.ts";

const work = mkdtempSync(join(tmpdir(), "tc-boot-"));
const [{ driver }] = await Promise.all([openDriver(join(work, "data")), buildExecutable()]);
try {
  const { available, detail } = await driver.probe();
  if (!available) throw new Error(detail);
  const rootfsPath = makeGuestRootfs(work);
  const began = performance.now();
  await driver.makeSnapshot(
    { templateId: "tpl", guest: webGuest(), rootfsPath, dir: join(work, "data/templates/tpl") },
    { signal: new AbortController().signal, onLog: () => undefined },
  );
  console.log(String((performance.now() - began) / 1_000));
} catch (error) {
  console.error(errorText(error));
  process.exitCode = 1;
} finally {
  await driver.close({ keepSandboxes: false });
  rmSync(work, { recursive: true });
}
