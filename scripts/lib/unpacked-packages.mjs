// Unpacks Debian packages into the cache. That needs no root, changes nothing of the host's apt,
// and runs no script of a package, so no service is enabled.
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { cacheDir } from "./tools.mjs";

export const DEBIAN_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg";

/** Returns options with which apt keeps all its state in `dir`. */
function prepareApt(
  dir,
  /** @type {{ architecture?: string, suite?: string }} */ { architecture, suite },
) {
  for (const name of ["lists", "archives"]) {
    mkdirSync(join(dir, name, "partial"), { recursive: true });
  }
  const options = [
    `Dir::State::Lists=${dir}/lists`,
    "Dir::State::status=/dev/null",
    `Dir::Cache=${dir}`,
    "APT::Sandbox::User=root",
    "Acquire::Languages=none",
    "Debug::NoLocking=1",
  ];
  if (architecture !== undefined) {
    options.push(`APT::Architecture=${architecture}`, `APT::Architectures=${architecture}`);
  }
  if (suite !== undefined) {
    const source = `deb [signed-by=${DEBIAN_KEYRING}] http://deb.debian.org/debian ${suite} main\n`;
    writeFileSync(join(dir, "sources.list"), source);
    options.push(`Dir::Etc::SourceList=${dir}/sources.list`, "Dir::Etc::SourceParts=-");
  }
  return options.map((option) => `-o${option}`);
}

/**
 * Returns the folder with the packages' files, which stays for later calls.
 * @param {readonly string[]} packages names, optionally with `=VERSION`; `a|b` takes b where the source lacks a
 * @param {object} [options]
 * @param {string} [options.architecture]
 * @param {string} [options.suite] a release of Debian, in place of the host's sources
 * @param {boolean} [options.withDependencies]
 * @param {boolean} [options.keepsArchives] the folder gets the packages themselves
 */
export function unpackPackages(packages, options = {}) {
  const key = createHash("sha256").update(JSON.stringify([packages, options]));
  const name = `${/^[\w.-]+/.exec(packages[0])[0]}-${key.digest("hex").slice(0, 12)}`;
  const dir = join(cacheDir, "packages", name);
  if (existsSync(dir)) return dir;
  mkdirSync(dirname(dir), { recursive: true });
  const work = mkdtempSync(`${dir}-`);
  try {
    const settings = prepareApt(work, options);
    const cwd = join(work, "archives");
    const apt = (...args) =>
      spawnSync("apt-get", [...settings, ...args], { cwd, encoding: "utf8" });
    // Some of the host's sources may lack the architecture, so only a failed download is an error.
    const update = apt("update");
    if (update.error !== undefined) {
      throw new Error(`apt-get is needed to download ${packages.join(", ")}`);
    }
    const exists = (choice) => apt("download", "--print-uris", choice).stdout.trim() !== "";
    const chosen = packages.map((entry) => {
      const choices = entry.split("|");
      return choices.slice(0, -1).find(exists) ?? choices.at(-1);
    });
    const { status, stderr } = options.withDependencies
      ? apt("install", "--download-only", "-y", "--no-install-recommends", ...chosen)
      : apt("download", ...chosen);
    if (status !== 0) {
      throw new Error(
        `apt-get could not download ${chosen.join(", ")}:\n${update.stderr}${stderr}`,
      );
    }
    mkdirSync(join(work, "files"));
    for (const file of readdirSync(cwd).filter((entry) => entry.endsWith(".deb"))) {
      if (options.keepsArchives) renameSync(join(cwd, file), join(work, "files", file));
      else execFileSync("dpkg-deb", ["--extract", file, join(work, "files")], { cwd });
    }
    if (!existsSync(dir)) renameSync(join(work, "files"), dir);
    return dir;
  } finally {
    rmSync(work, { recursive: true });
  }
}
