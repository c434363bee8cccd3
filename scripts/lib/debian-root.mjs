// A root of another Debian release, in which commands run with their own mounts.
import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { listProjectFiles } from "./project-files.mjs";

const MIRROR = "http://deb.debian.org/debian";
const CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt";
/** Its mounts end with the command. */
const ENTER = `
mount --bind "$0" "$0"
mount -t proc proc "$0/proc"
mount --rbind /sys "$0/sys"
mount --rbind /dev "$0/dev"
mount -t tmpfs tmpfs "$0/run"
exec chroot "$0" /usr/bin/env -i \\
  HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive \\
  PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \\
  NODE_EXTRA_CA_CERTS=${CERTIFICATES} npm_config_cafile=${CERTIFICATES} \\
  $(env | grep ^TEMPLATECENTER_ACCELERATOR=) \\
  /bin/sh -c "$1"`;

/** Opens the root in `dir`, and creates it with debootstrap if it does not exist. */
export function openRoot(dir, suite) {
  const mark = join(dir, ".complete");
  if (!existsSync(mark)) {
    rmSync(dir, { recursive: true, force: true });
    mkdirSync(dirname(dir), { recursive: true });
    const args = ["--variant=minbase", "--include=ca-certificates", suite, dir, MIRROR];
    execFileSync("debootstrap", args, { stdio: ["ignore", 2, 2] });
    const suites = [suite, `${suite}-updates`, `${suite}-backports`];
    const sources = suites.map((name) => `deb ${MIRROR} ${name} main\n`).join("");
    writeFileSync(join(dir, "etc/apt/sources.list"), sources);
    writeFileSync(mark, "");
  }
  const run = (command) => {
    copyFileSync("/etc/resolv.conf", join(dir, "etc/resolv.conf"));
    // This host may trust certificates of its own, for example those of a proxy.
    if (existsSync(CERTIFICATES)) copyFileSync(CERTIFICATES, join(dir, CERTIFICATES));
    const args = ["--mount", "--propagation", "private", "/bin/sh", "-ec", ENTER, dir, command];
    return spawnSync("unshare", args, { stdio: ["ignore", "inherit", "inherit"] });
  };
  const must = (command) => {
    if (run(command).status !== 0) throw new Error(`failed in ${dir}: ${command}`);
  };
  return {
    run,
    /** Installs packages, optionally those of another suite. */
    install(packages, from) {
      const target = from === undefined ? "" : `-t ${from}`;
      must("apt-get update -qq");
      must(`apt-get install -y -qq --no-install-recommends ${target} ${packages.join(" ")}`);
    },
    /** Copies a clone's tracked and new files, as a fresh clone would have them. */
    copy(from, to) {
      const folder = join(dir, to);
      rmSync(folder, { recursive: true, force: true });
      mkdirSync(folder, { recursive: true });
      const list = listProjectFiles(from).join("\0");
      const options = { cwd: from, input: list, maxBuffer: 2 ** 30 };
      const files = execFileSync("tar", ["-c", "--null", "-T", "-"], options);
      execFileSync("tar", ["-x", "-C", folder], { input: files });
    },
  };
}
