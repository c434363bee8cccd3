// Installs packages of the host's distribution, or says which command installs them.
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findPrograms } from "../lib/tools.mjs";

const MANAGERS = [
  {
    name: "apt",
    program: "apt-get",
    distributions: /\b(debian|ubuntu)\b/,
    commands: ["apt-get update", "apt-get install --no-install-recommends"],
  },
  { name: "dnf", program: "dnf", distributions: /\b(fedora|rhel)\b/, commands: ["dnf install"] },
  {
    name: "pacman",
    program: "pacman",
    distributions: /\barch(arm)?\b/,
    commands: ["pacman -S --needed"],
  },
];

/** RHEL builds its QEMU without our machine types. These distributions also count as like Fedora. */
const WITHOUT_QEMU = /\b(rhel|centos|ol|amzn)\b/;
export const CONTAINER_ADVICE = "run templatecenter in a container (docs/operate/container.md)";

/** The programs by which the scripts of Debian's packages enable and start services. */
const SERVICE_PROGRAMS = [
  "deb-systemd-helper",
  "deb-systemd-invoke",
  "invoke-rc.d",
  "systemctl",
  "update-rc.d",
];

function readDistributions() {
  try {
    return (readFileSync("/etc/os-release", "utf8").match(/^ID(_LIKE)?=.*/gm) ?? []).join();
  } catch {
    return "";
  }
}

/** Distributions also package each other's managers, so the host's own is preferred. */
function findManager() {
  const present = MANAGERS.filter(({ program }) => findPrograms(program).length > 0);
  return present.find(({ distributions }) => distributions.test(readDistributions())) ?? present[0];
}

/**
 * QEMU's packages need each other in one version. On a host whose QEMU comes from backports, apt
 * would choose the older version of the stable release, and then refuse the installation.
 */
function withQemuVersion(name) {
  if (!name.startsWith("qemu-")) return name;
  const read = (program, ...args) => spawnSync(program, args, { encoding: "utf8" }).stdout ?? "";
  const version = read("dpkg-query", "-W", "-f=${Version}", "qemu-system-common");
  const isOffered = version !== "" && read("apt-cache", "madison", name).includes(` ${version} |`);
  return isOffered ? `${name}=${version}` : name;
}

/** Even packages of plain programs bring services, such as Ubuntu's QEMU. None is enabled. */
export function installWithApt(names) {
  const overrides = mkdtempSync(join(tmpdir(), "templatecenter-apt-"));
  /** @type {import("node:child_process").ExecFileSyncOptions} */
  const options = {
    stdio: ["ignore", 2, 2],
    env: { ...process.env, DEBIAN_FRONTEND: "noninteractive", NEEDRESTART_SUSPEND: "1" },
  };
  try {
    for (const name of SERVICE_PROGRAMS) symlinkSync("/bin/true", join(overrides, name));
    const path = `-oDPkg::Path=${overrides}:/usr/sbin:/usr/bin:/sbin:/bin`;
    const install = ["install", "-y", "-qq", "--no-install-recommends", "--no-upgrade"];
    execFileSync("apt-get", ["update", "-qq"], options);
    execFileSync("apt-get", [path, ...install, ...names.map(withQemuVersion)], options);
  } finally {
    rmSync(overrides, { recursive: true });
  }
}

/** @param names Debian's names of the packages that a host of the RHEL family or Amazon Linux lacks */
function refuseUnpackaged(names) {
  const hosts = "the RHEL family and Amazon Linux";
  if (names.some((name) => name.startsWith("qemu-system-")))
    throw new Error(`${hosts} come without a suitable QEMU, so ${CONTAINER_ADVICE}`);
  if (names.includes("busybox-static")) {
    throw new Error(
      `${hosts} come without busybox: put a static busybox into /usr/bin, or ${CONTAINER_ADVICE}`,
    );
  }
}

/**
 * Installs the missing packages if this is root on a host with apt.
 * @param packages each has its name for `apt`, optionally for `dnf` and `pacman`, and `isPresent`
 * @throws Error with the command to run, on any other host
 */
export function providePackages(packages, say) {
  const missing = packages.filter(({ isPresent }) => !isPresent());
  if (missing.length === 0) return;
  if (WITHOUT_QEMU.test(readDistributions())) refuseUnpackaged(missing.map(({ apt }) => apt));
  const manager = findManager();
  const listNames = (key) => [...new Set(missing.map((entry) => entry[key]))];
  const names = listNames(manager?.name);
  if (names.includes(undefined)) {
    throw new Error(
      `install the equivalents of these Debian packages: ${listNames("apt").join(" ")}`,
    );
  }
  const isRoot = process.getuid() === 0;
  if (isRoot && manager.name === "apt") {
    say(`installing packages: ${names.join(" ")}`);
    installWithApt(names);
    return;
  }
  const command = manager.commands.map((words) => (isRoot ? words : `sudo ${words}`)).join(" && ");
  throw new Error(
    `packages are missing. Run this, and try again:\n\n  ${command} ${names.join(" ")}\n`,
  );
}
