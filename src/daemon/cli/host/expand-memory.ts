/** `templatecenter guest expand-memory`: turns a data folder's memory layers into full files. */
import { access } from "node:fs/promises";
import { join } from "node:path";
import { AppError, errorText } from "../../../domain/index.ts";
import { findLockHolder } from "../../../storage/index.ts";
import { readManifest } from "../../host/bulk/file-manifest.ts";
import { MemoryDigests } from "../../runtime/memory/memory-digests.ts";
import { expandDataFolder } from "../../runtime/vm/snapshots/expand-memory.ts";
import { ExitCode, type CliIo } from "../kit/io.ts";

/** @throws AppError invalid_request, catalog_locked; ExitCode when a layer is left */
export async function expandAll(dataDir: string, io: CliIo): Promise<void> {
  const catalog = join(dataDir, "catalog");
  await access(catalog).catch((cause: unknown) => {
    const what = `${dataDir} is no data folder that this user can read; name it with --data-dir`;
    throw new AppError("invalid_request", what, { cause });
  });
  const holder = await findLockHolder(catalog);
  if (holder !== undefined) {
    const what = `process ${holder.pid} uses ${dataDir}; stop the daemon first`;
    throw new AppError("catalog_locked", what);
  }
  const digests = new MemoryDigests(readManifest, io.clock);
  let failures = 0;
  for await (const { dir, error } of expandDataFolder(dataDir, digests, io.interrupted)) {
    if (error === undefined) io.out(`${dir}\n`);
    else {
      failures++;
      io.err(`${dir} still has a layer: ${errorText(error)}\n`);
    }
  }
  if (failures > 0) throw new ExitCode(1);
}
