// Runs a test program with the caller's arguments, after providing what the manifest says it needs.
// node scripts/test-program.mjs NAME [ARGUMENT...]
import { spawnSync } from "node:child_process";
import { readManifest, root, toPath } from "./suites/manifest.mjs";
import { prepare } from "./suites/prepare.mjs";

const [name, ...args] = process.argv.slice(2);
const path = `scripts/${name}.mjs`;
await prepare(readManifest().filter((entry) => toPath(entry) === path));
const { status } = spawnSync(process.execPath, [path, ...args], { cwd: root, stdio: "inherit" });
process.exitCode = status ?? 1;
