/** Leads from `import` to `pull` when the file holds an image instead of a bundle. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { AppError, isAppError, shellWord } from "../../domain/core.ts";
import { openArchive } from "../../formats/oci/archive.ts";

/** Throws if the file is no whole tar archive. A hint is not worth unpacking a compressed file. */
async function findArchiveKind(file: string): Promise<string | undefined> {
  const archive = await openArchive(file, () => Promise.reject(new Error("it is compressed")));
  try {
    if (archive.has("oci-layout")) return "oci-archive";
    // A bundle also has this file, but with an object instead of a list.
    const start = await (await archive.find("manifest.json")).start(64);
    return /^\s*\[/.test(Buffer.from(start).toString()) ? "docker-archive" : undefined;
  } finally {
    await archive.close();
  }
}

/** Returns the error to report for a failed import. `file` is undefined for standard input. */
export async function explainFailedImport(error: unknown, file?: string): Promise<unknown> {
  if (!isAppError(error)) return error;
  const pull = (kind: string) => `templatecenter pull ${shellWord(`${kind}:${file ?? "FILE"}`)}`;
  const toImageError = (kind: string) =>
    new AppError(error.code, `${file ?? ""} is an image, not a bundle`, {
      meta: { hint: `convert the image: ${pull(kind)}` },
    });
  if (file !== undefined && existsSync(join(file, "oci-layout"))) return toImageError("oci");
  if (error.code !== "bundle_invalid") return error;
  const hint = `import reads the files of tpl export; for a file of docker save: ${pull("docker-archive")}`;
  const uncertain = new AppError(error.code, error.message, { meta: { hint, ...error.meta } });
  if (file === undefined) return uncertain;
  return findArchiveKind(file).then(
    (kind) => (kind === undefined ? error : toImageError(kind)),
    () => uncertain,
  );
}
