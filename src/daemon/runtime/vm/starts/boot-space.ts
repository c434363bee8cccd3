/** Reserves disk space for the steps of a start that write much. Most starts have no such step. */
import { isAppError, type WithSpace } from "../../../../domain/index.ts";
import { isFlatFile, measureFiles, readDisk, type DiskLocation } from "../../disk/disk-folder.ts";

const MIB = 1_048_576;
/** The most that a kernel writes without programs, besides the tables for its pages. */
const IDLE_MIB = 256;
const PAGE_TABLES_SHARE = 1 / 32;

interface BootWrites {
  /** The guest that boots, if any. Its memory is saved, and takes space where it was written. */
  readonly boots?: { readonly memoryMib: number; readonly isIdle: boolean };
  /** Its layers are linked. Only the files of an earlier release are copied. */
  readonly disk?: DiskLocation | undefined;
}

/** @throws AppError as `WithSpace`, DamagedFile */
export async function withBootSpace<T>(
  withSpace: WithSpace | undefined,
  { boots, disk }: BootWrites,
  work: () => Promise<T>,
): Promise<T> {
  if (withSpace === undefined) return work();
  const { memoryMib = 0, isIdle = false } = boots ?? {};
  const idleMib = Math.ceil(IDLE_MIB + memoryMib * PAGE_TABLES_SHARE);
  const copied = disk === undefined ? [] : readDisk(disk).files.filter(isFlatFile);
  const bytes = (isIdle ? Math.min(memoryMib, idleMib) : memoryMib) * MIB + measureFiles(copied);
  if (bytes === 0) return work();
  // The result stays in this thread, and the error keeps its class.
  let working: Promise<T> | undefined;
  await withSpace(bytes, async () => void (await Promise.allSettled([(working = work())])));
  return working as Promise<T>;
}

export const isSpaceRefusal = (error: unknown): boolean =>
  isAppError(error, "disk_space_low") || isAppError(error, "storage_not_writable");
