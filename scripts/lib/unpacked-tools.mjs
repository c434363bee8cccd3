// Provides programs for the tests whose packages would start a service: promtool and docker.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "templatecenter");

/** Returns the command, or undefined if this host has none. */
export function findTool(program) {
  const unpacked = join(cache, program);
  if (existsSync(unpacked)) return unpacked;
  return spawnSync(program, ["--version"]).status === 0 ? program : undefined;
}

/**
 * Takes the program out of the distribution's package. In Debian 12 that is the server's package,
 * whose installation would start a service.
 */
export function unpackTool(program, packages) {
  const unpacked = join(cache, program);
  mkdirSync(cache, { recursive: true });
  const cwd = mkdtempSync(`${unpacked}-`);
  try {
    const download = (name) => spawnSync("apt-get", ["download", name], { cwd }).status === 0;
    if (!packages.some(download)) return false;
    execFileSync("dpkg-deb", ["--extract", ...readdirSync(cwd), "."], { cwd });
    renameSync(join(cwd, "usr/bin", program), unpacked);
    return true;
  } finally {
    rmSync(cwd, { recursive: true });
  }
}
