// Tests the QEMU driver with KVM and cgroup v2, also on machines without them: QEMU's emulated AMD
// processor has virtualization, so a Debian 13 host in QEMU gets a working /dev/kvm.
// node scripts/kvm.mjs [PART...]: all parts, or some of those listed below. Each takes up to 20
// minutes, and the first run 3 more. Needs root, debootstrap and QEMU.
import { execFileSync, spawn } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { PASSED } from "./kvm/host.mjs";
import { openRoot } from "./lib/debian-root.mjs";
import { assembleDemoImage } from "./lib/demo-image.mjs";

const source = dirname(dirname(fileURLToPath(import.meta.url)));
const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "templatecenter/hosts");
const dir = join(cache, "kvm");
const PACKAGES =
  "nodejs qemu-system-x86 e2fsprogs busybox-static kmod linux-image-cloud-amd64 initramfs-tools " +
  "systemd dbus";
/** The host boots once for each part, with these kernel arguments. */
const PARTS = {
  /** Every operation of the driver, as a user without privileges. */
  operations: "init=/opt/scripts/kvm/init.sh PART=operations",
  /** The bench for operators, with base snapshots and the warm pool. */
  bench: "init=/opt/scripts/kvm/init.sh PART=bench TEMPLATECENTER_GUEST_DIR=/opt/guest",
  /** The cgroups of sandboxes under the systemd unit. */
  isolation: "init=/usr/lib/systemd/systemd systemd.unit=isolation.service systemd.show_status=0",
};
const LIMIT_MS = 40 * 60_000;

const run = (program, args, cwd = source) =>
  execFileSync(program, args, { cwd, stdio: ["ignore", 2, 2] });

/** Installs the published package, as an operator would. */
function install(to, work) {
  run("npm", ["pack", "--silent", "--pack-destination", work]);
  const [tarball] = readdirSync(work).filter((name) => name.endsWith(".tgz"));
  rmSync(to, { recursive: true, force: true });
  mkdirSync(to, { recursive: true });
  const quiet = ["--no-audit", "--no-fund", "--omit=dev"];
  run("npm", ["install", ...quiet, "--prefix", to, join(work, tarball)]);
}

async function makeDisk(work) {
  const root = openRoot(dir, "trixie");
  root.install(PACKAGES.split(" "));
  root.run("id fleet >/dev/null 2>&1 || useradd --create-home fleet");
  install(join(dir, "opt/templatecenter"), work);
  rmSync(join(dir, "opt/image"), { recursive: true, force: true });
  await assembleDemoImage(join(dir, "opt/image"));
  cpSync(join(source, "scripts"), join(dir, "opt/scripts"), { recursive: true });
  // The bench expects the folders of a clone.
  root.run("ln -sfn templatecenter/node_modules/templatecenter/dist /opt/dist");
  cpSync(join(source, "node_modules/undici"), join(dir, "opt/node_modules/undici"), {
    recursive: true,
  });
  const unit = "isolation.service";
  cpSync(join(source, "scripts/kvm", unit), join(dir, "etc/systemd/system", unit));
  run(process.execPath, [
    "dist/daemon/main.js",
    "guest",
    "install",
    "--dir",
    join(dir, "opt/guest"),
  ]);
  root.run("chmod -R a+rX /opt");
  const copy = join(work, "root");
  mkdirSync(copy);
  // Without the package lists, apt knows no kernel: the guest's kernel is then the host's own.
  const unwanted = ["usr/share/doc", "usr/share/locale", "var/cache/apt", "var/lib/apt/lists"];
  const excluded = unwanted.map((path) => `--exclude=./${path}/*`);
  run("sh", ["-c", 'tar -c "$@" . | tar -x -C "$0"', copy, ...excluded], dir);
  const disk = join(work, "disk.ext4");
  run("mke2fs", ["-q", "-t", "ext4", "-d", copy, disk, "4G"]);
  rmSync(copy, { recursive: true });
  return disk;
}

/** Boots the host, prints its console, and reports whether the part passed. */
function boot(disk, part) {
  const boot = readdirSync(join(dir, "boot"));
  const file = (start) =>
    join(
      dir,
      "boot",
      boot.find((name) => name.startsWith(start)),
    );
  const machine = ["-nodefaults", "-no-reboot", "-display", "none", "-M", "q35"];
  // The emulation of these vector instructions is slow and, in QEMU 7.2, not always right.
  const cpu = ["-accel", "tcg,thread=multi", "-cpu", "max,-avx,-avx2,-fma,-f16c"];
  const kernel = ["-kernel", file("vmlinuz-"), "-initrd", file("initrd.img-")];
  const line =
    "console=ttyS0 panic=1 loglevel=4 tsc_early_khz=2000000 mitigations=off nr_cpus=1 " +
    `root=/dev/vda rw ${PARTS[part]}`;
  // One processor: with more, the emulation of virtualization sometimes hangs.
  // QEMU's `enforce` works only on a host with room for a second core, so each part tests one case.
  const cores = part === "operations" ? "1,maxcpus=2,cores=2" : "1";
  const rest = ["-smp", cores, "-m", "3000M", "-append", line, "-serial", "stdio"];
  const drive = ["-drive", `file=${disk.replaceAll(",", ",,")},if=virtio,format=raw,snapshot=on`];
  const args = [...machine, ...cpu, ...kernel, ...rest, ...drive];
  const vm = spawn("qemu-system-x86_64", args, { stdio: ["ignore", "pipe", "inherit"] });
  const limit = setTimeout(() => {
    console.error(`the host did not end within ${LIMIT_MS / 60_000} min`);
    vm.kill();
  }, LIMIT_MS);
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
  const disk = await makeDisk(work);
  for (const part of wanted) {
    if (!(await boot(disk, part))) process.exitCode = 1;
  }
} finally {
  rmSync(work, { recursive: true, force: true });
}
