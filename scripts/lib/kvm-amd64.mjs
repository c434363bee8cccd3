// An emulated Debian 13 host with KVM: QEMU's emulated AMD processor has virtualization.
import { cpSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { buildContainerImage } from "./container-image.mjs";
import { openRoot } from "./debian-root.mjs";
import { assembleDemoImage } from "./demo-image.mjs";
import { cache, install, run, source, writeDisk } from "./kvm-disk.mjs";

const dir = join(cache, "kvm");
const PACKAGES =
  "qemu-system-x86 e2fsprogs busybox-static kmod linux-image-cloud-amd64 initramfs-tools " +
  "systemd dbus";

async function makeDisk(work, withContainer) {
  const root = openRoot(dir, "trixie");
  root.install(PACKAGES.split(" "));
  root.installNode();
  if (withContainer) root.install(["docker.io", "docker-cli", "docker-compose"]);
  root.run("id fleet >/dev/null 2>&1 || useradd --create-home fleet");
  install(join(dir, "opt/templatecenter"), work);
  rmSync(join(dir, "opt/image"), { recursive: true, force: true });
  await assembleDemoImage(join(dir, "opt/image"));
  cpSync(join(source, "scripts"), join(dir, "opt/scripts"), { recursive: true });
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
  // Without package lists and a network, apt finds no kernel, so guests get the host's own.
  const unwanted = ["usr/share/doc", "usr/share/locale", "var/cache/apt", "var/lib/apt/lists"];
  const excluded = unwanted.map((path) => `--exclude=./${path}/*`);
  run("sh", ["-c", 'tar -c "$@" . | tar -x -C "$0"', copy, ...excluded], dir);

  if (withContainer) {
    cpSync(join(source, "container"), join(copy, "opt/container"), { recursive: true });
    await buildContainerImage(join(copy, "opt/container/image.tar"));
  }
  return writeDisk(copy);
}

/** Returns a function that gives QEMU's command for a part and its kernel arguments. */
export async function prepareAmd64(work, parts) {
  const disk = await makeDisk(work, parts.includes("container"));
  return (part, parameters) => ["qemu-system-x86_64", toArguments(disk, part, parameters)];
}

function toArguments(disk, part, parameters) {
  const boot = readdirSync(join(dir, "boot"));
  const file = (start) =>
    join(
      dir,
      "boot",
      boot.find((name) => name.startsWith(start)),
    );
  const machine = ["-M", "q35"];
  // The emulation of these vector instructions is slow and, in QEMU 7.2, not always right.
  const cpu = ["-accel", "tcg,thread=multi", "-cpu", "max,-avx,-avx2,-fma,-f16c"];
  const kernel = ["-kernel", file("vmlinuz-"), "-initrd", file("initrd.img-")];
  const line =
    "console=ttyS0 panic=1 loglevel=4 tsc_early_khz=2000000 mitigations=off nr_cpus=1 " +
    `root=/dev/vda rw ${parameters}`;
  // One processor: with more, the emulation of virtualization sometimes hangs.
  // QEMU's `enforce` works only on a host with room for a second core, so each part tests one case.
  const cores = part === "operations" ? "1,maxcpus=2,cores=2" : "1";
  const rest = ["-smp", cores, "-m", "3000M", "-append", line];
  return [...machine, ...cpu, ...kernel, ...rest, "-drive", `${disk},if=virtio`];
}
