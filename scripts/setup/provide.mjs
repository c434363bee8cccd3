// Prepares a fresh clone: the host's packages, npm packages, the build, and downloads. Announces
// each step, and skips what is already there.
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { addToolsToPath } from "../lib/tools.mjs";
import { providePackages } from "./host-packages.mjs";
import { NEEDS } from "./needs.mjs";
import { installLockedPackages } from "./npm-packages.mjs";

const root = join(import.meta.dirname, "../..");
const say = (text) => console.error(`setup: ${text}`);
const run = (file, args) => execFileSync(file, args, { cwd: root, stdio: ["ignore", 2, 2] });

function newest(folder) {
  let time = 0;
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })) {
    if (entry.isFile()) time = Math.max(time, statSync(join(entry.parentPath, entry.name)).mtimeMs);
  }
  return time;
}

function build() {
  const built = join(root, "dist/daemon/main.js");
  if (existsSync(built) && statSync(built).mtimeMs > newest(join(root, "src"))) return;
  say("building dist/ from src/");
  run(process.execPath, [join(root, "scripts/build.mjs")]);
}

function findNeed(name) {
  if (Object.hasOwn(NEEDS, name)) return NEEDS[name];
  throw new Error(`unknown need ${name}; there are: ${Object.keys(NEEDS).join(", ")}`);
}

/** Provides the needs, or ends the process with a message that says what is missing. */
export function provide(names) {
  try {
    const needs = [...new Set(names)].map(findNeed);
    if (process.getuid() !== 0 && needs.some(({ needsRoot }) => needsRoot)) {
      throw new Error("this command needs root, for mounts and namespaces; `npm test` does not");
    }
    addToolsToPath();
    // This comes first, so that a user who must install packages learns that without waiting.
    providePackages(
      needs.flatMap(({ packages = [] }) => packages),
      say,
    );
    for (const need of needs) need.check?.();
    installLockedPackages();
    build();
    for (const need of needs) need.provide?.(say);
  } catch (error) {
    say(error.message);
    process.exit(1);
  }
}
