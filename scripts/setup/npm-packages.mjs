// Installs the clone's npm packages, whatever the user's settings of npm would leave out.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const root = join(import.meta.dirname, "../..");
/** A copy of the lock file with which the last installation has finished. */
const MARK = join(root, "node_modules/.templatecenter-lock");
const BUNDLER_ADDON = `node_modules/@rolldown/binding-${process.platform}-${process.arch}`;

/** These flags override `NODE_ENV=production`, and the settings `omit` and `engine-strict`. */
export const INSTALL_FLAGS = [
  ...["--include=dev", "--include=optional", "--include=peer", "--no-engine-strict"],
  ...["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"],
];

const readLock = () => readFileSync(join(root, "package-lock.json"), "utf8");
const isInstalled = (path) => existsSync(join(root, path, "package.json"));

function isComplete() {
  const { packages } = JSON.parse(readLock());
  const names = Object.keys({ ...packages[""].dependencies, ...packages[""].devDependencies });
  // The addon is an optional package, which npm silently skips on too old a Node.js.
  const addons = Object.keys(packages).filter((path) => path.startsWith(BUNDLER_ADDON));
  return (
    names.every((name) => isInstalled(`node_modules/${name}`)) &&
    (addons.length === 0 || addons.some(isInstalled))
  );
}

function install() {
  console.error("setup: npm ci: installing the packages of package-lock.json");
  // These flags override the settings that a calling npm passes on in the environment.
  const here = ["--global=false", "--location=project", "--prefix", root, "--dry-run=false"];
  execFileSync("npm", ["ci", ...here, ...INSTALL_FLAGS], { cwd: root, stdio: ["ignore", 2, 2] });
  writeFileSync(MARK, readLock());
}

/** Keeps a complete installation, also if the user's own npm command has made it. */
export function installMissingPackages() {
  if (!isComplete()) install();
}

/** Also installs again after a change of the lock file. */
export function installLockedPackages() {
  if (existsSync(MARK) && readFileSync(MARK, "utf8") === readLock()) installMissingPackages();
  else install();
}
