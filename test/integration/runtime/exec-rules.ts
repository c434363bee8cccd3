/** Runs the checks of exec drivers against the tests' executables. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect } from "vitest";
import { realClock } from "../../../src/system/clock.ts";
import { Executable } from "../../../src/runtime/exec/call.ts";
import { DEFAULT_GUEST } from "../../../src/runtime/exec/check/default-guest.ts";
import { checkGuest } from "../../../src/runtime/exec/check/guest-rootfs.ts";
import { runChecks } from "../../../src/runtime/exec/check/run.ts";
import { processesBelow, waitFor } from "../../support/daemon.ts";
import { faultyDriver } from "../../support/exec-driver.ts";
import { FAULTS } from "../../support/exec-faulty.mjs";
import { recordingLog } from "../../support/source-ports.ts";

/** A folder for executables and what they start. No process may run in it after the tests. */
export function checkFolder(): string {
  const work = mkdtempSync(join(tmpdir(), "tc-check-"));
  afterAll(async () => {
    // A process that was killed may need a moment to end.
    await waitFor("no process", async () => (await processesBelow(work)).length === 0);
    rmSync(work, { recursive: true });
  });
  return work;
}

export async function results(
  work: string,
  path: string,
  only?: readonly string[],
  timeoutMs = 60_000,
) {
  const dir = mkdtempSync(join(work, "check-"));
  const rootfsPath = join(dir, "rootfs");
  writeFileSync(rootfsPath, "a root filesystem");
  const options = { ...DEFAULT_GUEST, notePath: "/note", memoryMib: 64, timeoutMs };
  const executable = new Executable(path, realClock, recordingLog());
  const deps = { executable, clock: realClock, dir, rootfsPath, guest: checkGuest(options) };
  return runChecks(deps, only === undefined ? {} : { only });
}

/** A few faults of each kind, which are found after a few calls. The short test run uses these. */
const BRIEF = new Set([
  ...["talks on standard output", "accepts any schema version", "cannot be used"],
  ...["reports no port", "lists nothing", "rolls nothing back"],
]);

/** Names of faults with the check that must find each, in two parts that cover all. */
export const faults = (part: "brief" | "other") =>
  Object.entries(FAULTS)
    .filter(([fault]) => BRIEF.has(fault) === (part === "brief"))
    .map(([fault, [check]]) => [fault, check] as const);

/** Expects that the check fails by its rule. */
export async function expectNoticed(work: string, fault: string, check: string): Promise<void> {
  const [found] = await results(
    work,
    await faultyDriver(work, fault),
    [check],
    check === "boot-runs-on" ? 1_000 : undefined,
  );
  expect(found).toMatchObject({ id: check, result: "failed" });
  // The rule itself must fail, not the start of the executable.
  expect(found?.detail).not.toMatch(
    /^$|without an error response|Error:|is not defined|is not a function/,
  );
}
