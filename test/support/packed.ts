/** Packs this run's build as npm publishes it. In the clone, `npm pack` would build dist/ again. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { buildLibrary } from "../../scripts/lib/library.mjs";
import { publishedManifest } from "../../scripts/lib/manifest.mjs";
import { copyBuild } from "./build.ts";

const ROOT = join(import.meta.dirname, "../..");

/** @returns the tarball, which is in the empty folder that was given */
export async function packBuild(dir: string): Promise<string> {
  await copyBuild(dir);
  await buildLibrary(join(dir, "dist"));
  const manifest = publishedManifest(await readFile(join(ROOT, "package.json"), "utf8"));
  await writeFile(join(dir, "package.json"), manifest);
  return join(dir, (await execa("npm", ["pack", "--silent"], { cwd: dir })).stdout);
}
