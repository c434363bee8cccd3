// Checks what no linter sees: the size of files, and that lock files work with every registry.
import { lstatSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { listProjectFiles } from "./lib/project-files.mjs";

const MAX_FILE_BYTES = 200_000;
/** For images, lock files, and files that are generated from the whole API. */
const MAX_GENERATED_BYTES = 900_000;
const GENERATED =
  /^src\/client\/api\/schema\.ts$|^docs\/images\/|(^|\/)(openapi|api|package-lock)\.json$/;
/** Most of a release's fixtures is the memory of guests, which must survive an upgrade. */
const MAX_RELEASE_BYTES = 15_000_000;

const root = dirname(dirname(fileURLToPath(import.meta.url)));

function report(problem) {
  console.error(`error: ${problem}`);
  process.exitCode = 1;
}

function checkSize(path, bytes, maxBytes) {
  if (bytes > maxBytes) report(`${path} has ${bytes} bytes; the limit is ${maxBytes}`);
}

function checkLockFile(path) {
  if (!/"resolved":\s*"https?:/.test(readFileSync(join(root, path), "utf8"))) return;
  const repair = "npm install --package-lock-only --omit-lockfile-registry-resolved";
  report(`${path} has download addresses; in its folder, run: ${repair}`);
}

const releaseBytes = new Map();
for (const path of listProjectFiles(root)) {
  const { size } = lstatSync(join(root, path));
  const release = /^test\/fixtures\/released\/\w+\//.exec(path)?.[0];
  if (release !== undefined) releaseBytes.set(release, (releaseBytes.get(release) ?? 0) + size);
  if (release === undefined || !path.endsWith(".zst"))
    checkSize(path, size, GENERATED.test(path) ? MAX_GENERATED_BYTES : MAX_FILE_BYTES);
  if (basename(path) === "package-lock.json") checkLockFile(path);
}
for (const [release, bytes] of releaseBytes) checkSize(release, bytes, MAX_RELEASE_BYTES);
