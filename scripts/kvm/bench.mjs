// Runs `doctor --sandboxes` of the installed package with KVM, in the emulated host (see kvm.mjs).
// That host is so slow that the sizes are reduced, and its figures say nothing about real hardware.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { PASSED, PROGRAM } from "./host.mjs";

const command = "doctor --sandboxes --accelerator kvm --runs 1 --burst 3 --timeout 15m --json";
const { status, stdout } = spawnSync(process.execPath, [PROGRAM, ...command.split(" ")], {
  env: {
    ...process.env,
    TEMPLATECENTER_KVM_TRIAL_TIMEOUT: "300s",
    TEMPLATECENTER_SESSION_TERM: "120",
  },
  stdio: ["ignore", "pipe", "inherit"],
  encoding: "utf8",
});
console.log(stdout);
assert.equal(status, 0);
const { accelerator, figures } = JSON.parse(stdout).sandboxes;
assert.equal(accelerator, "kvm");
assert.equal(Object.values(figures).filter((value) => value > 0).length, 14);
console.log(PASSED);
