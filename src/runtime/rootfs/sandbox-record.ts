/** The record of a sandbox of the driver without VMs, which is all that such a sandbox has. */
import { rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { z } from "zod";
import type { DriverSandbox } from "../../domain/index.ts";
import { replaceFile } from "../../system/durable.ts";
import { readRecord } from "../vm/folders/data-paths.ts";
import { exists, findDriver, lostRecordError } from "../vm/folders/sandbox-folders.ts";

export const SANDBOX_FILE = "sandbox.json";
/** Repeats `isPaused`, so that a sandbox keeps its status while its record cannot be read. */
const PAUSED_MARK = "is-paused";

const sandboxSchema = z.object({
  sandboxId: z.string(),
  templateId: z.string(),
  snapshotId: z.string().exactOptional(),
  ports: z.object({}),
  timings: z.record(z.string(), z.number()),
  rootfsPath: z.string().exactOptional(),
  isPaused: z.boolean().exactOptional(),
});

export type SandboxRecord = z.output<typeof sandboxSchema>;

/** Writes the record atomically, so that a crash never leaves half of it. */
export const writeRecord = (path: string, record: unknown): Promise<void> =>
  replaceFile(path, `${JSON.stringify(record)}\n`, { mode: 0o600, flush: "file-and-folder" });

export async function writeSandboxRecord(dir: string, record: SandboxRecord): Promise<void> {
  const mark = join(dir, PAUSED_MARK);
  if (record.isPaused !== undefined) await rm(mark, { force: true });
  if (record.isPaused === true) await writeFile(mark, "", { mode: 0o600 });
  await writeRecord(join(dir, SANDBOX_FILE), record);
}

/** @throws DamagedFile */
export const readSandboxFile = (path: string): Promise<SandboxRecord> =>
  readRecord(path, sandboxSchema);

/** @throws AppError sandbox_not_found, sandbox_unavailable */
export async function readSandboxRecord(sandboxId: string, dir: string): Promise<SandboxRecord> {
  const record = await readSandboxFile(join(dir, SANDBOX_FILE)).catch(() => undefined);
  if (record?.sandboxId === sandboxId) return record;
  throw await lostRecordError(sandboxId, dir, SANDBOX_FILE);
}

/** Whether a folder without a readable record may be a sandbox of this driver in that state. */
export async function isDamagedSandbox(dir: string, isPaused: boolean): Promise<boolean> {
  if (basename(dir).startsWith(".")) return false;
  if ((await findDriver(dir).catch(() => "rootfs")) !== "rootfs") return false;
  return (await exists(join(dir, PAUSED_MARK)).catch(() => false)) === isPaused;
}

export const toListed = ({
  rootfsPath: _rootfsPath,
  isPaused: _isPaused,
  ...sandbox
}: SandboxRecord): DriverSandbox => sandbox;
