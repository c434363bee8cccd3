/** The disk that a sandbox leaves in its folder when its VM ends. */
import { readdir, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { AppError, explainFailure, noneIfMissing, type GuestSpec } from "../../../domain/index.ts";
import type { DiskLocation } from "../../disk/disk-folder.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { PREVIOUS_SAVE } from "../../memory/previous-save.ts";
import { MEMORY_FILES } from "../../memory/saved-memory.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { bootMark } from "../../../system/processes/process-id.ts";
import { BASES_FOLDER, foldersIn } from "./sandbox-folders.ts";
import {
  backingFile,
  findSandboxDisk,
  findVmProcesses,
  isPaused,
  requireVmRecord,
  type VmRecord,
} from "./vm-folder.ts";
import { FLAT_BACKING_DISK } from "../../old-guests/index.ts";

export interface StoppedDisk {
  readonly record: VmRecord;
  readonly location: DiskLocation;
}

/** @throws AppError sandbox_not_found unless it is stopped or paused; sandbox_unavailable */
export async function findStoppedDisk(
  hypervisor: Pick<Hypervisor, "find" | "layeredDisks">,
  sandboxId: string,
  dir: string,
): Promise<StoppedDisk> {
  const isRunning = (await findVmProcesses(hypervisor, dir)).length > 0;
  if (isRunning) {
    throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not stopped`);
  }
  const record = await requireVmRecord(sandboxId, dir);
  try {
    return { record, location: await checkSandboxDisk(hypervisor.layeredDisks, dir, record) };
  } catch (cause) {
    throw explainFailure(
      "sandbox_unavailable",
      `the disk of sandbox ${sandboxId} cannot be used`,
      cause,
    );
  }
}

/** @throws DamagedFile */
export async function checkSandboxDisk(
  disks: LayeredDisks,
  dir: string,
  { boot }: VmRecord,
): Promise<DiskLocation> {
  const location = await findSandboxDisk(dir);
  // After a power cut, the files that the VM was writing to may lack their last clusters.
  await disks.check(location, { mayBeCut: !(await isPaused(dir)) && boot !== (await bootMark()) });
  return location;
}

const findInode = (path: string): Promise<bigint | undefined> =>
  stat(path, { bigint: true }).then(
    ({ ino }) => ino,
    () => undefined,
  );

/**
 * Removes the memory and devices from which an ended VM had started, because no start uses them
 * again. A link to a base snapshot's memory stays: it keeps that snapshot for the next start.
 * @returns whether a file was removed
 */
export async function removeEndedMemory(vmDir: string): Promise<boolean> {
  const names = (await readdir(vmDir).catch(noneIfMissing)).filter(
    (name) =>
      name === PREVIOUS_SAVE || (name.startsWith(backingFile("")) && name !== FLAT_BACKING_DISK),
  );
  if (names.length === 0) return false;
  const basesDir = join(dirname(vmDir), BASES_FOLDER);
  const baseFiles = (await foldersIn(basesDir)).map((base) =>
    join(basesDir, base, MEMORY_FILES.linkedFull),
  );
  const kept = new Set(await Promise.all(baseFiles.map(findInode)));
  let isRemoved = false;
  for (const path of names.map((name) => join(vmDir, name))) {
    if (kept.has(await findInode(path))) continue;
    await rm(path, { recursive: true, force: true });
    isRemoved = true;
  }
  return isRemoved;
}

/** The guest without its programs. It needs nothing that the disk's content could have broken. */
export function toIdleGuest(guest: GuestSpec): GuestSpec {
  const { probe: _probe, start: _start, user: _user, ...rest } = guest;
  return { ...rest, command: [], args: [], workingDir: "/" };
}
