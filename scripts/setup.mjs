// Prepares a fresh clone: npm packages, build, Debian packages, guest assets. Announces each step
// and skips what is already there.
// node scripts/setup.mjs build|demo|test|hosts|bench
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { findTool, unpackTool } from "./lib/unpacked-tools.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const goal = process.argv[2] ?? "build";
const say = (text) => console.error(`setup: ${text}`);
const run = (file, args, options = {}) =>
  execFileSync(file, args, { cwd: root, stdio: ["ignore", 2, 2], ...options });

/** Debian packages, each with a program or file that shows that it is installed. */
const QEMU = {
  x64: { "qemu-system-x86": "/usr/bin/qemu-system-x86_64" },
  arm64: { "qemu-system-arm": "/usr/bin/qemu-system-aarch64" },
};
const DEMO = {
  ...QEMU[process.arch],
  e2fsprogs: "/sbin/e2fsck",
  "busybox-static": "/bin/busybox",
};
const TEST = {
  ...DEMO,
  ...QEMU.x64,
  ...QEMU.arm64,
  ...(process.arch === "x64"
    ? { "gcc-aarch64-linux-gnu": "/usr/bin/aarch64-linux-gnu-gcc" }
    : { "gcc-x86-64-linux-gnu": "/usr/bin/x86_64-linux-gnu-gcc" }),
  "qemu-utils": "/usr/bin/qemu-img",
  umoci: "/usr/bin/umoci",
  skopeo: "/usr/bin/skopeo",
  buildah: "/usr/bin/buildah",
  "docker-registry": "/usr/bin/docker-registry",
  "chromium-headless-shell": "/usr/bin/chromium-headless-shell",
  "systemd-container": "/usr/bin/systemd-nspawn",
  attr: "/usr/bin/getfattr",
  "libcap2-bin": "/sbin/getcap",
  cpio: "/bin/cpio",
  zstd: "/usr/bin/zstd",
  curl: "/usr/bin/curl",
  openssl: "/usr/bin/openssl",
  procps: "/usr/bin/pgrep",
  iproute2: "/sbin/ip",
  gcc: "/usr/bin/gcc",
  "libc6-dev": "/usr/include/stdio.h",
  "musl-tools": "/usr/bin/musl-gcc",
  faketime: "/usr/bin/faketime",
  xfsprogs: "/sbin/mkfs.xfs",
  python3: "/usr/bin/python3",
  "python3-pip-whl": "/usr/share/python-wheels",
  "python3-docker": "/usr/lib/python3/dist-packages/docker",
  zsh: "/bin/zsh",
  fish: "/usr/bin/fish",
  debootstrap: "/usr/sbin/debootstrap",
};
const PACKAGES = {
  build: {},
  demo: DEMO,
  test: TEST,
  chaos: {
    ...DEMO,
    curl: TEST.curl,
    iproute2: TEST.iproute2,
    faketime: TEST.faketime,
  },
  hosts: {
    ...DEMO,
    ...QEMU.x64,
    ...QEMU.arm64,
    buildah: TEST.buildah,
    debootstrap: "/usr/sbin/debootstrap",
  },
  bench: {
    ...TEST,
    wrk: "/usr/bin/wrk",
    serf: "/usr/bin/serf",
    "etcd-server": "/usr/bin/etcd",
    aria2: "/usr/bin/aria2c",
    "dropbear-bin": "/usr/sbin/dropbear",
    "openssh-client": "/usr/bin/ssh",
  },
};
const wanted = PACKAGES[goal];
if (wanted === undefined) {
  say(`unknown goal ${goal}: one of ${Object.keys(PACKAGES).join(", ")}`);
  process.exit(2);
}

function newest(folder) {
  let time = 0;
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })) {
    if (entry.isFile()) time = Math.max(time, statSync(join(entry.parentPath, entry.name)).mtimeMs);
  }
  return time;
}

function installModules() {
  const lock = readFileSync(join(root, "package-lock.json"), "utf8");
  const mark = join(root, "node_modules/.templatecenter-lock");
  if (existsSync(mark) && readFileSync(mark, "utf8") === lock) return;
  say("npm ci: installing the packages of package-lock.json");
  run("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
  writeFileSync(mark, lock);
}

function build() {
  const built = join(root, "dist/daemon/main.js");
  if (existsSync(built) && statSync(built).mtimeMs > newest(join(root, "src"))) return;
  say("building dist/ from src/");
  run(process.execPath, [join(root, "scripts/build.mjs")]);
}

function installPackages() {
  const missing = Object.keys(wanted).filter((name) => !existsSync(wanted[name]));
  if (missing.length === 0) return;
  if (spawnSync("apt-get", ["--version"]).status !== 0) {
    say(`please install the equivalents of these Debian packages: ${missing.join(" ")}`);
    process.exit(1);
  }
  if (process.getuid() !== 0) {
    say(`Debian packages are missing; run as root: apt-get install ${missing.join(" ")}`);
    process.exit(1);
  }
  say(`installing Debian packages: ${missing.join(" ")}`);
  const env = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
  run("apt-get", ["update", "-qq"], { env });
  run("apt-get", ["install", "-y", "-qq", "--no-install-recommends", ...missing], { env });
}

function installTool(program, packages) {
  if (findTool(program) !== undefined) return;
  say(`unpacking ${program} from its Debian package, without installing that`);
  if (process.getuid() === 0) spawnSync("apt-get", ["update", "-qq"], { stdio: ["ignore", 2, 2] });
  if (unpackTool(program, packages)) return;
  say(`apt-get could not download ${packages.join(" or ")}; please put ${program} on the PATH`);
  process.exit(1);
}

function installGuest() {
  const cache = process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache");
  const dir = process.env.TEMPLATECENTER_GUEST_DIR ?? join(cache, "templatecenter/guest");
  const main = join(root, "dist/daemon/main.js");
  const known = spawnSync(process.execPath, [main, "guest", "info", "--dir", dir]);
  if (known.status !== 0) say(`creating the guest's kernel and initramfs in ${dir}`);
  if (process.getuid() === 0 && readdirSync("/var/lib/apt/lists").length < 3) {
    run("apt-get", ["update", "-qq"]);
  }
  mkdirSync(dirname(dir), { recursive: true });
  // Does nothing when the guest assets are complete and of this version.
  run(process.execPath, [main, "guest", "install", "--dir", dir]);
  if (goal !== "test") return;
  const foreign = process.arch === "x64" ? "arm64" : "amd64";
  run(process.execPath, [main, "guest", "install", "--dir", dir, "--platform", foreign]);
}

installModules();
build();
if (goal !== "build") {
  installPackages();
  installGuest();
}
if (goal === "test") installTool("promtool", ["promtool", "prometheus"]);
if (goal === "test" || goal === "bench") installTool("docker", ["docker-cli", "docker.io"]);
