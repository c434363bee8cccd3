// Prepares this host and this process's environment for some entries of the manifest.
import { spawnSync } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { provide } from "../setup/provide.mjs";
import { root } from "./manifest.mjs";

/** What test/harness/measure-boot.ts takes on the host for which time limits are written. */
const REFERENCE_BOOT_SECONDS = 4;
/** Beyond this factor, a test that hangs would take hours to say so. */
const MAX_TIME_SCALE = 8;

/** The daemon's own variable, which the daemons of tests inherit. */
const ACCELERATOR = "TEMPLATECENTER_ACCELERATOR";

function fail(message) {
  console.error(message);
  process.exit(1);
}

/** A daemon that demands KVM waits for KVM, so each test would fail only at its time limit. */
function checkAccelerator(accelerator) {
  if (accelerator === "auto" || accelerator === "emulation") return;
  if (accelerator !== "kvm")
    fail(`${ACCELERATOR} must be auto, kvm or emulation, not "${accelerator}"`);
  try {
    closeSync(openSync("/dev/kvm", "r+"));
  } catch ({ code }) {
    fail(
      `${ACCELERATOR}=kvm refuses emulation, but /dev/kvm cannot be opened (${code}). ` +
        "Give this user access to KVM (docs/start/hosts.md), or unset the variable.",
    );
  }
}

async function measureTimeScale() {
  // This module needs the npm packages that the setup has only just installed.
  const { compileProgram } = await import("../lib/program.mjs");
  const program = await compileProgram("test/harness/measure-boot.ts");
  /** @type {import("node:child_process").SpawnSyncOptionsWithStringEncoding} */
  const options = { cwd: root, stdio: ["ignore", "pipe", 2], encoding: "utf8" };
  const { status, stdout } = spawnSync(process.execPath, [program], options);
  if (status !== 0) fail("the tests need guests, but this host could not boot a guest");
  const seconds = Number(stdout);
  const measured = Math.min(MAX_TIME_SCALE, Math.max(1, seconds / REFERENCE_BOOT_SECONDS));
  const scale = process.env.TEST_TIME_SCALE ?? measured.toFixed(1);
  console.log(`A guest boots in ${seconds.toFixed(1)} s, so time limits have the factor ${scale}.`);
  return scale;
}

export async function prepare(entries) {
  const accelerator = process.env[ACCELERATOR] ?? "auto";
  checkAccelerator(accelerator);
  const needs = entries.flatMap((entry) => entry.needs);
  provide(["demo", ...needs]);
  // Only a boot shows that KVM works.
  if (accelerator === "kvm") process.env.TEST_TIME_SCALE = await measureTimeScale();
  // A few units end sooner than the measurement would.
  if (needs.includes("guests") || entries.some(({ suite }) => suite !== "quick"))
    process.env.TEST_TIME_SCALE ??= await measureTimeScale();
}
