/** Moves the sandboxes of the driver without VMs. Their record is all that they have. */
import { rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { explainFailure, type DriverMoves, type SandboxExport } from "../../domain/index.ts";
import { findRootfsDigest } from "../vm/folders/data-paths.ts";
import { createSandboxFolder, markSandboxFolder, namesIn } from "../vm/folders/sandbox-folders.ts";
import { flush } from "../vm/folders/snapshot-folders.ts";
import {
  readSandboxFile,
  readSandboxRecord,
  SANDBOX_FILE,
  writeSandboxRecord,
} from "./sandbox-record.ts";

/** The record of a checkpoint or of an outdated copy may be that of a running sandbox. */
async function writePaused(from: string, dir: string, sandboxId: string): Promise<void> {
  await writeSandboxRecord(dir, { ...(await readSandboxFile(from)), sandboxId, isPaused: true });
}

export function createRootfsMoves(sandboxesDir: string): DriverMoves {
  const describe = async (sandboxId: string, hasFiles: boolean): Promise<SandboxExport> => {
    const path = join(sandboxesDir, sandboxId, SANDBOX_FILE);
    const { rootfsPath = "" } = await readSandboxRecord(sandboxId, dirname(path));
    return {
      files: hasFiles ? [{ name: SANDBOX_FILE, path }] : [],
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
        const record = files.find(({ name }) => name === SANDBOX_FILE);
        await writePaused(record?.path ?? "", dir, sandboxId);
      } catch (cause) {
        await rm(dir, { recursive: true, force: true });
        throw explainFailure("restore_failed", `sandbox ${sandboxId} cannot be imported`, cause);
      }
    },
    async rename(sandboxId, to) {
      const dir = join(sandboxesDir, sandboxId);
      if ((await namesIn(dir)).length === 0) return;
      await writePaused(join(dir, SANDBOX_FILE), dir, to);
      await rename(dir, join(sandboxesDir, to));
    },
    async flush(sandboxId) {
      const dir = join(sandboxesDir, sandboxId);
      for (const path of [join(dir, SANDBOX_FILE), dir, sandboxesDir]) await flush(path);
    },
  };
}
