/** Moves the sandboxes of the driver without VMs. Their record is all that they have. */
import { copyFile, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { AppError, type DriverMoves, type SandboxExport } from "../../../domain/index.ts";
import { findRootfsDigest } from "../vm/data-paths.ts";
import { createSandboxFolder, markSandboxFolder } from "../vm/sandbox-folders.ts";
import { flush } from "../vm/snapshot-folders.ts";

/** @param recordFile name of the record in a sandbox's folder */
export function createRootfsMoves(sandboxesDir: string, recordFile: string): DriverMoves {
  const describe = async (sandboxId: string, isPaused: boolean): Promise<SandboxExport> => {
    const path = join(sandboxesDir, sandboxId, recordFile);
    const text = await readFile(path, "utf8").catch((cause: unknown) => {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} does not exist`, { cause });
    });
    const { rootfsPath = "" } = JSON.parse(text) as { rootfsPath?: string };
    return {
      files: isPaused ? [{ name: recordFile, path }] : [],
      rootfsDigest: findRootfsDigest(rootfsPath),
      release: () => Promise.resolve(),
    };
  };
  return {
    preview: (sandboxId) => describe(sandboxId, false),
    export: (sandboxId) => describe(sandboxId, true),
    async import(sandboxId, files) {
      const dir = join(sandboxesDir, sandboxId);
      await createSandboxFolder(sandboxId, dir);
      try {
        await markSandboxFolder(dir, "rootfs");
        const record = files.find(({ name }) => name === recordFile);
        await copyFile(record?.path ?? "", join(dir, recordFile));
      } catch (cause) {
        await rm(dir, { recursive: true, force: true });
        throw new AppError("restore_failed", `sandbox ${sandboxId} cannot be imported`, { cause });
      }
    },
    async flush(sandboxId) {
      const dir = join(sandboxesDir, sandboxId);
      for (const path of [join(dir, recordFile), dir, sandboxesDir]) await flush(path);
    },
  };
}
