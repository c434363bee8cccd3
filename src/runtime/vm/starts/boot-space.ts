/** Reserves disk space for the steps of a start that write much. Most starts have no such step. */
import { AppError, isAppError, runWithSpace, type WithSpace } from "../../../domain/index.ts";
import { isFlatFile, measureFiles, readDisk, type DiskLocation } from "../../disk/disk-folder.ts";

const MIB = 1_048_576;
/** The most that a kernel writes without programs, besides the tables for its pages. */
const IDLE_MIB = 128;
const PAGE_TABLES_SHARE = 1 / 32;
/** Besides the guest's memory, a boot writes a copy of the initrd and the state of the devices. */
const BOOT_FILES_MIB = 16;

interface BootingGuest {
  readonly memoryMib: number;
  readonly isIdle: boolean;
}

interface BootWrites {
  /** The guest that boots, if any. Its memory is saved, and takes space where it was written. */
  readonly boots?: BootingGuest;
  /** Its layers are linked. Only flat files are copied. */
  readonly disk?: DiskLocation | undefined;
}

function estimateBootBytes({ memoryMib, isIdle }: BootingGuest): number {
  const idleMib = Math.ceil(IDLE_MIB + memoryMib * PAGE_TABLES_SHARE);
  const writtenMib = isIdle ? Math.min(memoryMib, idleMib) : memoryMib;
  return (writtenMib + BOOT_FILES_MIB) * MIB;
}

/** @throws AppError as `WithSpace`, DamagedFile */
export async function withBootSpace<T>(
  withSpace: WithSpace | undefined,
  { boots, disk }: BootWrites,
  work: () => Promise<T>,
): Promise<T> {
  if (withSpace === undefined) return work();
  const copied = disk === undefined ? [] : readDisk(disk).files.filter(isFlatFile);
  const bytes = (boots === undefined ? 0 : estimateBootBytes(boots)) + measureFiles(copied);
  if (bytes === 0) return work();
  return runWithSpace(withSpace, bytes, work).catch((error: unknown) => {
    if (!isAppError(error, "disk_space_low")) throw error;
    const why = boots
      ? "the memory of a guest that must boot first"
      : "the conversion of a disk into layers";
    const hint = `the space is for ${why}; \`templatecenter storage\` names what could be deleted`;
    throw new AppError(error.code, error.message, { meta: { hint, ...error.meta } });
  });
}

export const isSpaceRefusal = (error: unknown): boolean =>
  isAppError(error, "disk_space_low") || isAppError(error, "storage_not_writable");
