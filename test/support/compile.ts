/**
 * Compiles sources as a daemon runs them. A thread that loads the TypeScript itself needs five to
 * ten times as long to start, which would distort the tests of its timing and memory.
 */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { bundle } from "../../scripts/lib/bundle.mjs";

const cache = join(import.meta.dirname, "../../node_modules/.cache");

/**
 * Compiles one file of `src` with everything it imports.
 * @returns the URL of the JavaScript, and a function that removes the output
 */
export async function compileSource(
  file: string,
): Promise<{ entry: URL; remove: () => Promise<void> }> {
  await mkdir(cache, { recursive: true });
  const compiled = await mkdtemp(join(cache, "compiled-"));
  await bundle([file], compiled);
  return {
    entry: pathToFileURL(join(compiled, file.replace(/\.ts$/, ".js"))),
    remove: () => rm(compiled, { recursive: true, force: true }),
  };
}
