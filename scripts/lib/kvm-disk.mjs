// What the preparations of the emulated hosts share (see kvm.mjs).
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

export const source = join(import.meta.dirname, "../..");
export const cache = join(
  process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"),
  "templatecenter/hosts",
);

export const run = (program, args, cwd = source) =>
  execFileSync(program, args, { cwd, stdio: ["ignore", 2, 2] });

/** Installs the published package, as an operator would. */
export function install(to, work) {
  run("npm", ["pack", "--silent", "--pack-destination", work]);
  const [tarball] = readdirSync(work).filter((name) => name.endsWith(".tgz"));
  rmSync(to, { recursive: true, force: true });
  mkdirSync(to, { recursive: true });
  const quiet = ["--no-audit", "--no-fund", "--omit=dev"];
  run("npm", ["install", ...quiet, "--prefix", to, join(work, tarball)]);
}

/** Turns the folder into a file system beside it. Returns the options of QEMU's `-drive`. */
export function writeDisk(root) {
  const disk = `${root}.ext4`;
  run("mke2fs", ["-q", "-t", "ext4", "-d", root, disk, "16G"]);
  rmSync(root, { recursive: true });
  return `file=${disk.replaceAll(",", ",,")},format=raw,snapshot=on`;
}
