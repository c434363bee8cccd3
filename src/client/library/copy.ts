/** Copies files and folders between this machine and a sandbox. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { posix, resolve } from "node:path";
import { AppError, invalidField } from "../../domain/core.ts";
import { packFolder } from "./folder-packing.ts";
import type { CopyResult, DownloadOptions, Files, UploadOptions } from "./types.ts";
import { unpackDownload } from "../sandboxes/unpacking.ts";

/** As in Linux. */
const MAX_LINKS = 40;

export async function upload(
  files: Files,
  local: string,
  path: string,
  { signal, user, filter }: UploadOptions = {},
): Promise<CopyResult> {
  const found = await stat(local);
  const skipped: string[] = [];
  if (found.isDirectory()) {
    const archive = packFolder(resolve(local), { filter, skipped });
    await files.write(path, archive, { archive: true, create: true, user, signal });
  } else {
    const mode = (found.mode & 0o777).toString(8).padStart(3, "0");
    await files.write(path, createReadStream(local), { mode, user, signal });
  }
  return { skipped };
}

export async function download(
  files: Files,
  path: string,
  local: string,
  options: DownloadOptions = {},
): Promise<CopyResult> {
  const { signal, filter, maxBytes } = options;
  if (local === "") throw invalidField("/local", "must not be empty");
  let found = await files.info(path);
  // The archive of a link would have only the link.
  for (let links = 0; found.target !== undefined && links < MAX_LINKS; links++) {
    const from = found.target.startsWith("/") ? "" : `${posix.dirname(found.path)}/`;
    found = await files.info(from + found.target);
  }
  if (found.type === "other")
    throw new AppError("file_failed", `${path} is neither a file nor a folder`);
  const archive = files.readStream(found.path, { archive: true, signal });
  return unpackDownload(archive, resolve(local), {
    filter,
    maxBytes,
    isFolder: found.type === "folder",
  });
}
