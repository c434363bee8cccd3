/** Moves the sandboxes of the driver without VMs. Their record is all that they have. */
import { readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { AppError, type DriverMoves, type SandboxExport } from "../../../domain/index.ts";
import { replaceFile } from "../../../storage/durable.ts";
import { findRootfsDigest } from "../vm/folders/data-paths.ts";
import { createSandboxFolder, markSandboxFolder, namesIn } from "../vm/folders/sandbox-folders.ts";
import { flush } from "../vm/folders/snapshot-folders.ts";

/** The record of a checkpoint or of an outdated copy may be that of a running sandbox. */
async function writePaused(from: string, to: string, sandboxId: string): Promise<void> {
  const record = JSON.parse(await readFile(from, "utf8")) as object;
  const text = `${JSON.stringify({ ...record, sandboxId, isPaused: true })}\n`;
  await replaceFile(to, text, { mode: 0o640, flush: "file" });
}

/** @param recordFile name of the record in a sandbox's folder */
export function createRootfsMoves(sandboxesDir: string, recordFile: string): DriverMoves {
  const describe = async (sandboxId: string, hasFiles: boolean): Promise<SandboxExport> => {
    const path = join(sandboxesDir, sandboxId, recordFile);
    const text = await readFile(path, "utf8").catch((cause: unknown) => {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} does not exist`, { cause });
    });
    const { rootfsPath = "" } = JSON.parse(text) as { rootfsPath?: string };
    return {
      files: hasFiles ? [{ name: recordFile, path }] : [],
      rootfsDigest: findRootfsDigest(rootfsPath),
      release: () => Promise.resolve(),
    };
  };
  return {
    preview: (sandboxId) => describe(sandboxId, false),
    checkpoint: (sandboxId) => describe(sandboxId, true),
    export: (sandboxId) => describe(sandboxId, true),
    async import(sandboxId, files) {
      const dir = join(sandboxesDir, sandboxId);
      await createSandboxFolder(sandboxId, dir);
      try {
        await markSandboxFolder(dir, "rootfs");
        const record = files.find(({ name }) => name === recordFile);
        await writePaused(record?.path ?? "", join(dir, recordFile), sandboxId);
      } catch (cause) {
        await rm(dir, { recursive: true, force: true });
        throw new AppError("restore_failed", `sandbox ${sandboxId} cannot be imported`, { cause });
      }
    },
    async rename(sandboxId, to) {
      const dir = join(sandboxesDir, sandboxId);
      if ((await namesIn(dir)).length === 0) return;
      await writePaused(join(dir, recordFile), join(dir, recordFile), to);
      await rename(dir, join(sandboxesDir, to));
    },
    async flush(sandboxId) {
      const dir = join(sandboxesDir, sandboxId);
      for (const path of [join(dir, recordFile), dir, sandboxesDir]) await flush(path);
    },
  };
}
