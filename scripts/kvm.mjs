// Tests the QEMU driver with KVM and cgroup v2, also on machines without them: QEMU's emulated
// processors have virtualization, so a host in QEMU gets a working /dev/kvm.
// node scripts/kvm.mjs [PART...]: all parts, or some of those listed below. Each takes up to 20
// minutes, and the first run 3 more. Needs root, debootstrap and QEMU.
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PASSED } from "./kvm/host.mjs";
import { prepareAmd64 } from "./lib/kvm-amd64.mjs";
import { prepareArm64 } from "./lib/kvm-arm64.mjs";

/** The host boots once for each part, with these kernel arguments. */
const PARTS = {
  /** Every operation of the driver, as a user without privileges. */
  operations: "init=/opt/scripts/kvm/init.sh PART=operations",
  /** The guests' processor, and the loss and return of KVM. */
  accelerator:
    "init=/opt/scripts/kvm/init.sh PART=accelerator PART_USER=root TEMPLATECENTER_GUEST_DIR=/opt/guest",
  /** `doctor --sandboxes`, with base snapshots and the warm pool. */
  bench: "init=/opt/scripts/kvm/init.sh PART=bench TEMPLATECENTER_GUEST_DIR=/opt/guest",
  /** The cgroups of sandboxes under the systemd unit. */
  isolation: "init=/usr/lib/systemd/systemd systemd.unit=isolation.service systemd.show_status=0",
  /** The container image under docker and compose. Needs buildah. */
  container: "init=/opt/scripts/kvm/init.sh PART=container PART_USER=root",
  /** The demo, a pause and the confinement on an arm64 host. */
  arm64: "PART=arm64 TEMPLATECENTER_GUEST_DIR=/opt/guest",
};
const LIMIT_MS = 40 * 60_000;
/**
 * QEMU's emulation of virtualization sometimes leaves the host's timer interrupt pending for good.
 * Any other interrupt delivers it, so the host gets a key press at this interval.
 */
const KEY_INTERVAL_MS = 500;

/**
 * Boots the host, and prints its console.
 * @returns whether the part has passed
 */
function boot([program, args]) {
  const plain = ["-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio"];
  const monitored = ["-chardev", "socket,id=monitor,fd=3", "-mon", "monitor"];
  /** @type {import("node:child_process").StdioOptions} */
  const stdio = ["ignore", "pipe", "inherit", "pipe"];
  const vm = spawn(program, [...plain, ...monitored, ...args], { stdio });
  const limit = setTimeout(() => {
    console.error(`the host did not end within ${LIMIT_MS / 60_000} min`);
    vm.kill();
  }, LIMIT_MS);
  // A write fails when the host has just ended.
  const monitor = /** @type {import("node:stream").Duplex} */ (vm.stdio[3])
    .on("error", () => undefined)
    .resume();
  const keys = setInterval(() => monitor.write("sendkey shift\n"), KEY_INTERVAL_MS);
  vm.on("exit", () => clearInterval(keys));
  let output = "";
  vm.stdout.setEncoding("utf8").on("data", (text) => {
    process.stdout.write(text);
    output = (output + text).slice(-10_000);
  });
  return new Promise((resolve, reject) => {
    vm.on("error", reject);
    vm.on("close", () => {
      clearTimeout(limit);
      resolve(output.includes(PASSED));
    });
  });
}

const wanted = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS);
const unknown = wanted.filter((name) => !Object.hasOwn(PARTS, name));
if (unknown.length > 0) {
  console.error(`unknown: ${unknown.join(", ")}; there are: ${Object.keys(PARTS).join(", ")}`);
  process.exit(2);
}
const work = mkdtempSync(join(tmpdir(), "templatecenter-kvm-"));
try {
  let amd64;
  for (const part of wanted) {
    const toCommand =
      part === "arm64" ? prepareArm64(work) : (amd64 ??= await prepareAmd64(work, wanted));
    if (!(await boot(toCommand(part, PARTS[part])))) process.exitCode = 1;
  }
} finally {
  rmSync(work, { recursive: true, force: true });
}
