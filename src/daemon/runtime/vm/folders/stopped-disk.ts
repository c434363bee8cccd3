/** The disk that a sandbox leaves in its folder when its VM ends. */
import { join } from "node:path";
import { AppError, explainFailure, type GuestSpec } from "../../../../domain/index.ts";
import { assertOverlay, assertWholeOverlay } from "../../disk/qcow2-merge.ts";
import type { Hypervisor, VmFormat } from "../hypervisor.ts";
import { bootMark } from "../../../host/process-id.ts";
import { namesIn } from "./sandbox-folders.ts";
import {
  backingFile,
  findVmProcesses,
  isPaused,
  PAUSED,
  requireVmRecord,
  type VmRecord,
} from "./vm-folder.ts";

export interface StoppedDisk {
  readonly record: VmRecord;
  /** The files that lie over the root filesystem, topmost first. */
  readonly overlays: readonly string[];
}

/** @throws AppError sandbox_not_found unless it is stopped or paused; sandbox_unavailable */
export async function findStoppedDisk(
  hypervisor: Pick<Hypervisor, "find" | "format">,
  sandboxId: string,
  dir: string,
): Promise<StoppedDisk> {
  const isRunning = (await findVmProcesses(hypervisor, dir)).length > 0;
  if (isRunning) {
    throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not stopped`);
  }
  const record = await requireVmRecord(sandboxId, dir);
  try {
    return { record, overlays: await findOverlays(hypervisor.format, dir, record) };
  } catch (cause) {
    throw explainFailure(
      "sandbox_unavailable",
      `the disk of sandbox ${sandboxId} cannot be used`,
      cause,
    );
  }
}

/**
 * Returns the files of a sandbox's disk, topmost first.
 * @throws DamagedFile
 */
export async function findOverlays(
  format: VmFormat,
  dir: string,
  { origin, boot }: VmRecord,
): Promise<string[]> {
  const names = await namesIn(dir);
  const layers = names.includes(PAUSED)
    ? [join(PAUSED, format.diskFile)]
    : format.diskLayers
        .filter(({ name, isOptional }) => !isOptional || names.includes(name))
        .map(({ name }) => name);
  // After a power cut, the files that the VM was writing to may lack their last clusters.
  const mayBeCut = !(await isPaused(dir)) && boot !== (await bootMark());
  for (const name of layers) {
    const check =
      mayBeCut && name !== backingFile(format.diskFile) ? assertOverlay : assertWholeOverlay;
    await check(join(dir, name), origin.diskBytes);
  }
  return layers.map((name) => join(dir, name));
}

/** The guest without its programs. It needs nothing that the disk's content could have broken. */
export function toIdleGuest(guest: GuestSpec): GuestSpec {
  const { probe: _probe, start: _start, user: _user, ...rest } = guest;
  return { ...rest, command: [], args: [], workingDir: "/" };
}
