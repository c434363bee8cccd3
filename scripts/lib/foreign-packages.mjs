// Unpacks packages of the host's distribution for any architecture, without changing the host's
// apt.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

const cache = join(
  process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"),
  "templatecenter/packages",
);

/**
 * Returns the folder with the package's files, which stays for later calls.
 * @param whole in place of that package, these with all that they depend on
 */
export function unpackPackage(name, architecture, whole = []) {
  const dir = join(cache, `${name}-${architecture}`);
  if (existsSync(dir)) return dir;
  mkdirSync(cache, { recursive: true });
  const cwd = mkdtempSync(`${dir}-`);
  try {
    mkdirSync(join(cwd, "lists/partial"), { recursive: true });
    const options = [
      `APT::Architecture=${architecture}`,
      `APT::Architectures=${architecture}`,
      `Dir::State::Lists=${cwd}/lists`,
      "Dir::State::status=/dev/null",
      `Dir::Cache=${cwd}`,
      "APT::Sandbox::User=root",
    ].map((option) => `-o${option}`);
    // Some of the host's sources may lack the architecture.
    spawnSync("apt-get", [...options, "update"]);
    const archives = join(cwd, "archives");
    mkdirSync(join(archives, "partial"), { recursive: true });
    const download =
      whole.length === 0
        ? ["download", name]
        : [
            "-oDebug::NoLocking=1",
            "install",
            "--download-only",
            "-y",
            "--no-install-recommends",
            ...whole,
          ];
    execFileSync("apt-get", [...options, ...download], { cwd: archives });
    for (const file of readdirSync(archives).filter((one) => one.endsWith(".deb")))
      execFileSync("dpkg-deb", ["-x", join(archives, file), "files"], { cwd });
    if (!existsSync(dir)) renameSync(join(cwd, "files"), dir);
    return dir;
  } finally {
    rmSync(cwd, { recursive: true });
  }
}
