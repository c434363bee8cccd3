// A root of another Debian release, in which commands run with their own mounts.
import { execFileSync, spawnSync } from "node:child_process";
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { listProjectFiles } from "./project-files.mjs";
import { findPrograms } from "./tools.mjs";

const ROOT_NODE = "/usr/local/bin/node";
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
  /** Installs packages, optionally those of another suite. */
  const install = (packages, from) => {
    const target = from === undefined ? "" : `-t ${from}`;
    must("apt-get update -qq");
    must(`apt-get install -y -qq --no-install-recommends ${target} ${packages.join(" ")}`);
  };
  return {
    run,
    install,
    /**
     * Copies this host's Node.js and npm to /usr/local, because Debian's are too old. That Node.js
     * must need no more libraries than a build from nodejs.org.
     */
    installNode() {
      if (run("dpkg -s libatomic1 >/dev/null 2>&1").status !== 0) install(["libatomic1"]);
      const npm = join(dir, "usr/local/lib/node_modules/npm");
      // A process of another test may be running the old copy.
      for (const path of [npm, join(dir, ROOT_NODE)])
        rmSync(path, { recursive: true, force: true });
      copyFileSync(process.execPath, join(dir, ROOT_NODE));
      cpSync(join(realpathSync(findPrograms("npm")[0]), "../.."), npm, {
        recursive: true,
        verbatimSymlinks: true,
      });
      must(
        "ln -sf ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm && npm --version >/dev/null",
      );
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
