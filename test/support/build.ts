/**
 * Builds the executable as it is installed, once per state of `src`; test files share the result.
 */
import { createHash } from "node:crypto";
import { cp, mkdir, mkdtemp, readdir, rename, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { ASSETS, bundle, ENTRIES } from "../../scripts/lib/bundle.mjs";

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
/** Lies below node_modules so that the build finds the project's packages. */
const cache = join(root, "node_modules/.cache/templatecenter-e2e");
const OLD_MS = 3_600_000;

async function stateOfSource(): Promise<string> {
  const hash = createHash("sha256");
  const entries = await readdir(join(root, "src"), { withFileTypes: true, recursive: true });
  const paths = entries.filter((e) => e.isFile()).map((e) => join(e.parentPath, e.name));
  // The executable reads its version from package.json.
  for (const path of [...paths.sort(), join(root, "package.json")]) {
    const { mtimeMs, size } = await stat(path);
    hash.update(`${path} ${mtimeMs} ${size}\n`);
  }
  return hash.digest("hex").slice(0, 16);
}

async function removeOld(): Promise<void> {
  for (const name of await readdir(cache)) {
    const { mtimeMs } = await stat(join(cache, name)).catch(() => ({ mtimeMs: Infinity }));
    if (Date.now() - mtimeMs < OLD_MS) continue;
    await rm(join(cache, name), { recursive: true, force: true });
  }
}

let built: Promise<string> | undefined;

/** @returns the path of `main.js` */
export const buildExecutable = (): Promise<string> => (built ??= build());

/** Copies `dist` and `package.json`, without the code caches that other tests' daemons replace. */
export async function copyBuild(folder: string): Promise<void> {
  const source = join(await buildExecutable(), "../../..");
  // A copy of the whole folder would get its mode, which keeps other users out.
  for (const name of ["dist", "package.json"]) {
    await cp(join(source, name), join(folder, name), {
      recursive: true,
      filter: (path) => !path.endsWith(".cache"),
    });
  }
}

async function build(): Promise<string> {
  const dir = join(cache, await stateOfSource());
  const main = join(dir, "dist/daemon/main.js");
  if ((await stat(main).catch(() => undefined)) !== undefined) return main;
  await mkdir(cache, { recursive: true });
  await removeOld();
  const made = await mkdtemp(join(cache, "new-"));
  await bundle(ENTRIES, join(made, "dist"));
  for (const [from, to] of Object.entries(ASSETS)) {
    await cp(join(root, "src", from), join(made, "dist", to), { recursive: true });
  }
  await cp(join(root, "package.json"), join(made, "package.json"));
  try {
    await rename(made, dir);
  } catch {
    // Another test file has finished the same build first.
    await rm(made, { recursive: true, force: true });
  }
  return main;
}
