// Defines what a command or a test of test/manifest.txt can need. A need has `packages` of the
// host, a function `provide` for everything else, or both. Its `check` refuses unfit packages.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { findStaticBusybox } from "../lib/busybox.mjs";
import { downloadKernelPackages, unpackCloudInit } from "../lib/cloud-init.mjs";
import { unpackDockerd } from "../lib/dockerd.mjs";
import { unpackKubernetes } from "../lib/kubernetes.mjs";
import { unpackSquid } from "../lib/squid.mjs";
import { unpackSshServer } from "../lib/ssh-server.mjs";
import {
  ACTIONLINT,
  BUILDX,
  CONTAINER_NODE,
  CURRENT_DOCKER,
  CURRENT_RUNC,
  HELM,
  KUBERNETES,
  SEAWEEDFS,
  TRAEFIK,
  findChromium,
  findPrograms,
  guestDir,
} from "../lib/tools.mjs";
import { DEBIAN_KEYRING, unpackPackages } from "../lib/unpacked-packages.mjs";
import {
  addTool,
  installFromConda,
  installNpmClients,
  unpackProgram,
  unpackPythonClients,
} from "./downloads.mjs";
import { CONTAINER_ADVICE } from "./host-packages.mjs";

const withProgram = (apt, program = apt) => ({
  apt,
  program,
  isPresent: () => findPrograms(program).length > 0,
});
const withFile = (apt, path) => ({ apt, isPresent: () => existsSync(path) });
const packages = (...list) => ({ packages: list });
const server = (program, from, libraries) => ({
  provide: () => unpackProgram(program, from, libraries),
});

const AMD64 = {
  name: "amd64",
  machine: "microvm",
  triplet: "x86_64-linux-gnu",
  qemu: {
    ...withProgram("qemu-system-x86", "qemu-system-x86_64"),
    dnf: "qemu-system-x86-core",
    pacman: "qemu-system-x86",
  },
};
const ARM64 = {
  name: "arm64",
  machine: "virt-7.2",
  triplet: "aarch64-linux-gnu",
  qemu: {
    ...withProgram("qemu-system-arm", "qemu-system-aarch64"),
    dnf: "qemu-system-aarch64-core",
    pacman: "qemu-system-aarch64",
  },
};
const [HOST, FOREIGN] = process.arch === "arm64" ? [ARM64, AMD64] : [AMD64, ARM64];

const KEYRING = withFile("debian-archive-keyring", DEBIAN_KEYRING);
const PYTHON = withFile("python3", "/usr/bin/python3");

/**
 * Clients come from Debian 13 on every host, because a stable release keeps its versions. The star
 * admits Debian's own corrections.
 */
const DOCKER_CLI = "docker-cli=26.1.5*";
const PYTHON_CLIENTS = [
  ...["httpx=0.28.1*", "httpcore=1.0.7*", "h2=4.2.0*", "h11", "hpack", "hyperframe"],
  ...["docker=7.1.0*", "requests=2.32.3*", "urllib3=2.3.0*", "chardet", "idna", "certifi"],
].map((name) => `python3-${name}`);

function checkMachine({ qemu: { program }, machine }) {
  const about = execFileSync(program, ["--version"], { encoding: "utf8" });
  if (/version ([1-6]\.|7\.[01]\.)/.test(about))
    throw new Error(`${program} is too old: install QEMU 7.2 or newer, or ${CONTAINER_ADVICE}`);
  const machines = execFileSync(program, ["-machine", "help"], { encoding: "utf8" });
  if (machines.includes(`\n${machine} `)) return;
  throw new Error(
    `${program} lacks the machine type ${machine}: install a complete QEMU 7.2 or newer, or ${CONTAINER_ADVICE}`,
  );
}

/** Does nothing when the guest's files are complete and of this version. */
function installGuest(...flags) {
  const main = join(import.meta.dirname, "../../dist/daemon/main.js");
  mkdirSync(dirname(guestDir), { recursive: true });
  execFileSync(process.execPath, [main, "guest", "install", "--dir", guestDir, ...flags], {
    stdio: ["ignore", 2, 2],
  });
}

export const NEEDS = {
  /** What `npm start`, the demo and every test have. */
  demo: {
    packages: [
      HOST.qemu,
      { ...withProgram("e2fsprogs", "e2fsck"), dnf: "e2fsprogs", pacman: "e2fsprogs" },
      {
        apt: "busybox-static",
        dnf: "busybox",
        pacman: "busybox",
        isPresent: () => findStaticBusybox() !== undefined,
      },
    ],
    check: () => checkMachine(HOST),
    provide: () => installGuest(),
  },

  /** Runs QEMU, so the run begins by measuring a boot. */
  guests: {},
  /** A process of its own: the file replaces modules, or watches or litters the whole process. */
  process: {},
  /** All cores: no other file runs beside the file. */
  machine: {},
  /** For mounts and network namespaces. */
  root: { needsRoot: true, ...packages(withProgram("iproute2", "ip")) },

  /** Small programs that most hosts have. */
  utilities: packages(
    ...["bzip2", "cpio", "curl", "git", "jq", "openssl", "zstd"].map((name) => withProgram(name)),
    withProgram("attr", "getfattr"),
    withProgram("libarchive-tools", "bsdtar"),
    withProgram("libcap2-bin", "getcap"),
    withProgram("procps", "pgrep"),
    withProgram("xz-utils", "xz"),
  ),
  buildah: packages(withProgram("buildah")),
  "container-node": { provide: (say) => installFromConda(CONTAINER_NODE, say) },
  chromium: packages({
    apt: "chromium-headless-shell",
    isPresent: () => findChromium() !== undefined,
  }),
  compilers: packages(
    withProgram("gcc"),
    withFile("libc6-dev", "/usr/include/stdio.h"),
    withProgram("musl-tools", "musl-gcc"),
  ),
  "cross-compiler": packages(
    withProgram(`gcc-${FOREIGN.triplet.replace("_", "-")}`, `${FOREIGN.triplet}-gcc`),
  ),
  debootstrap: packages(withProgram("debootstrap"), KEYRING),
  faketime: packages(withProgram("faketime")),
  "foreign-busybox": {
    provide: () => unpackPackages(["busybox-static"], { architecture: FOREIGN.name }),
  },
  "foreign-guests": {
    packages: [FOREIGN.qemu],
    provide: () => installGuest("--platform", FOREIGN.name),
  },
  java: packages(withProgram("default-jdk-headless", "javac")),
  "oci-tools": packages(withProgram("skopeo"), withProgram("umoci")),
  pip: packages(PYTHON, withFile("python3-pip-whl", "/usr/share/python-wheels")),
  python: packages(PYTHON),
  "qemu-img": packages(withProgram("qemu-utils", "qemu-img")),
  shells: packages(withProgram("zsh"), withProgram("fish")),
  systemd: packages(withProgram("systemd", "systemd-analyze")),
  btrfs: packages(withProgram("btrfs-progs", "mkfs.btrfs")),
  xfs: packages(withProgram("xfsprogs", "mkfs.xfs")),

  /** Installing this package would upgrade the host's systemd. */
  nspawn: server(
    "systemd-nspawn",
    ["systemd-container", "libsystemd-shared|systemd"],
    `usr/lib/${HOST.triplet}/systemd`,
  ),
  "cloud-init": {
    // The test's hosts have this host's packages, and cannot download more.
    packages: [PYTHON, withFile("libatomic1", `/usr/lib/${HOST.triplet}/libatomic.so.1`)],
    provide() {
      unpackCloudInit();
      downloadKernelPackages();
    },
  },
  promtool: server("promtool", ["promtool|prometheus"]),
  registry: server("docker-registry", ["docker-registry"]),
  squid: { packages: [withProgram("openssl")], provide: unpackSquid },
  ssh: {
    packages: [KEYRING, withProgram("openssh-client", "ssh"), withProgram("rsync")],
    provide: unpackSshServer,
  },
  nginx: { provide: () => addTool(join(unpackPackages(["nginx"]), "usr/sbin/nginx")) },
  traefik: { provide: (say) => installFromConda(TRAEFIK, say) },
  helm: { provide: (say) => installFromConda(HELM, say) },
  seaweedfs: { provide: (say) => installFromConda(SEAWEEDFS, say) },

  docker: {
    packages: [KEYRING],
    provide: () =>
      addTool(join(unpackPackages([DOCKER_CLI], { suite: "trixie" }), "usr/bin/docker")),
  },
  actionlint: { provide: (say) => installFromConda(ACTIONLINT, say) },
  buildx: { provide: (say) => installFromConda(BUILDX, say) },
  "current-docker": { provide: (say) => installFromConda(CURRENT_DOCKER, say) },
  "current-runc": { provide: (say) => installFromConda(CURRENT_RUNC, say) },
  /** Its name server needs iptables, inside of each container's network namespace. */
  dockerd: { packages: [KEYRING, withProgram("iptables")], provide: unpackDockerd },
  kubernetes: {
    packages: [KEYRING, withProgram("iptables"), withProgram("openssl")],
    provide(say) {
      installFromConda(KUBERNETES, say);
      unpackKubernetes();
    },
  },
  "npm-clients": { provide: installNpmClients },
  "python-clients": {
    packages: [PYTHON, KEYRING],
    provide: () => unpackPythonClients(PYTHON_CLIENTS),
  },

  /** The programs with which `npm run bench` compares. */
  comparisons: {
    packages: [
      withProgram("wrk"),
      withProgram("iproute2", "ip"),
      withProgram("aria2", "aria2c"),
      withProgram("dropbear-bin", "dropbear"),
      withProgram("openssh-client", "ssh"),
    ],
    provide() {
      unpackProgram("serf", ["serf"]);
      unpackProgram("etcd", ["etcd-server"]);
    },
  },
};
