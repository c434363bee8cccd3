/** How all drivers write the folders of snapshots, so that a crash never leaves half a snapshot. */
import { open, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import { explainFailure, type AppError, type DriverSnapshot } from "../../../domain/index.ts";
import { makeFolders, writeFileSynced } from "../../../system/durable.ts";

export const versionsSchema = z.object({
  guest_image_version: z.string(),
  agent_version: z.string(),
  kernel_version: z.string(),
  extra: z.record(z.string(), z.string()),
});

export const SNAPSHOT_RECORD = "snapshot.json";

export const guestSizeSchema = z.object({ cpus: z.number(), memoryMib: z.number() });

/** Temporary folder for a snapshot in progress. */
export const workFolder = (dir: string): string => `${dir}.new`;
export const isWorkFolder = (dir: string): boolean => dir.endsWith(".new");

/** Creates an empty folder, and removes what an interrupted attempt has left there. */
export async function resetFolder(dir: string): Promise<void> {
  await rm(dir, { recursive: true, force: true });
  await makeFolders(dir, 0o700);
}

/** Flushes a file or a folder to the disk. */
export async function flush(path: string): Promise<void> {
  const file = await open(path, "r");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Flushes a snapshot's files, and then writes the record without which they are incomplete. */
export async function completeFolder(
  dir: string,
  files: readonly string[],
  recordFile: string,
  createRecord: () => Promise<unknown>,
): Promise<void> {
  // Together, so that the filesystem can commit them in one transaction.
  await Promise.all(files.map((name) => flush(join(dir, name))));
  const text = `${JSON.stringify(await createRecord())}\n`;
  await writeFileSynced(join(dir, recordFile), text, 0o600);
  await flush(dir);
}

/** Renames a complete folder to `dir`, replacing an earlier snapshot. */
export async function publishFolder(from: string, dir: string): Promise<void> {
  await rm(dir, { recursive: true, force: true });
  await rename(from, dir);
  await flush(dirname(dir));
}

type Ids = Pick<DriverSnapshot, "templateId" | "snapshotId">;

/** Copies the ids of a snapshot. A template's snapshot has no `snapshotId`. */
export const snapshotIds = ({ templateId, snapshotId }: Ids): Ids =>
  snapshotId === undefined ? { templateId } : { templateId, snapshotId };

export const incompleteSnapshot = ({ templateId, snapshotId }: Ids, cause: unknown): AppError =>
  explainFailure(
    "snapshot_not_found",
    `snapshot ${snapshotId ?? templateId} is not complete`,
    cause,
  );

export const importError = ({ templateId, snapshotId }: Ids, cause: unknown): AppError =>
  explainFailure(
    "snapshot_failed",
    `snapshot ${snapshotId ?? templateId} cannot be created from the received files`,
    cause,
  );

/** Rounds milliseconds to a tenth, as `timings` have them. */
export const roundTiming = (milliseconds: number): number => Math.round(milliseconds * 10) / 10;
