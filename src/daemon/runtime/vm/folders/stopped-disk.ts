/** The disk that a sandbox leaves in its folder when its VM ends. */
import { AppError, explainFailure, type GuestSpec } from "../../../../domain/index.ts";
import type { DiskLocation } from "../../disk/disk-folder.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { bootMark } from "../../../host/process-id.ts";
import {
  findSandboxDisk,
  findVmProcesses,
  isPaused,
  requireVmRecord,
  type VmRecord,
} from "./vm-folder.ts";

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

/** The guest without its programs. It needs nothing that the disk's content could have broken. */
export function toIdleGuest(guest: GuestSpec): GuestSpec {
  const { probe: _probe, start: _start, user: _user, ...rest } = guest;
  return { ...rest, command: [], args: [], workingDir: "/" };
}
