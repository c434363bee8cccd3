// Prepares this host and this process's environment for some entries of the manifest.
import { spawnSync } from "node:child_process";
import { provide } from "../setup/provide.mjs";
import { root } from "./manifest.mjs";

/** What test/harness/measure-boot.ts takes on the host for which time limits are written. */
const REFERENCE_BOOT_SECONDS = 4;
/** Beyond this factor, a test that hangs would take hours to say so. */
const MAX_TIME_SCALE = 8;

async function measureTimeScale() {
  // This module needs the npm packages that the setup has only just installed.
  const { compileProgram } = await import("../lib/program.mjs");
  const program = await compileProgram("test/harness/measure-boot.ts");
  const options = { cwd: root, stdio: ["ignore", "pipe", 2], encoding: "utf8" };
  const { status, stdout } = spawnSync(process.execPath, [program], options);
  if (status !== 0) {
    console.error("the tests need guests, but this host could not boot a guest");
    process.exit(1);
  }
  const seconds = Number(stdout);
  const scale = Math.min(MAX_TIME_SCALE, Math.max(1, seconds / REFERENCE_BOOT_SECONDS)).toFixed(1);
  console.log(`A guest boots in ${seconds.toFixed(1)} s, so time limits have the factor ${scale}.`);
  return scale;
}

export async function prepare(entries) {
  const needs = entries.flatMap((entry) => entry.needs);
  provide(["demo", ...needs]);
  // A few units end sooner than the measurement would.
  if (needs.includes("guests") || entries.some(({ suite }) => suite !== "quick"))
    process.env.TEST_TIME_SCALE ??= await measureTimeScale();
}
