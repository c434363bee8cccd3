/** Runs `debug bundle`, and unpacks the archive with the system's tar. */
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { execa } from "execa";
import { buildExecutable } from "./build.ts";

/** @returns the text of each file by its name */
export async function debugBundle(
  flags: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Record<string, string>> {
  const cwd = await mkdtemp(join(tmpdir(), "tc-bundle-"));
  try {
    const args = [await buildExecutable(), "debug", "bundle", ...flags];
    const { stdout: archive } = await execa(process.execPath, args, { cwd, env });
    await execa("tar", ["-xzf", archive], { cwd });
    const top = join(cwd, archive.replace(".tar.gz", ""));
    const files: Record<string, string> = {};
    for (const entry of await readdir(top, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name);
      if (entry.isFile()) files[relative(top, path)] = await readFile(path, "utf8");
    }
    return files;
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}

/** Lists `KIND in FILE` for each secret that a file holds, as it is or encoded. */
export const leaksIn = (files: Record<string, string>, secrets: Record<string, string>): string[] =>
  Object.entries(secrets).flatMap(([kind, secret]) => {
    const forms = [secret, encodeURIComponent(secret), Buffer.from(secret).toString("base64")];
    return Object.entries(files)
      .filter(([, text]) => forms.some((form) => text.includes(form)))
      .map(([name]) => `${kind} in ${name}`);
  });
