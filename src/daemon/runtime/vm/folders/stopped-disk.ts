/** The disk that a sandbox leaves in its folder when its VM ends. */
import { join } from "node:path";
import { AppError, type GuestSpec } from "../../../../domain/index.ts";
import type { Hypervisor } from "../hypervisor.ts";
import {
  findVmProcesses,
  hasSavedMemory,
  PAUSED,
  readVmRecord,
  VM_RECORD,
  type BackingSnapshot,
  type VmRecord,
} from "./vm-folder.ts";
import { namesIn } from "./sandbox-folders.ts";

export interface StoppedDisk {
  readonly record: VmRecord & { readonly origin: BackingSnapshot };
  /** The files that lie over the root filesystem, topmost first. */
  readonly overlays: readonly string[];
}

/** @throws AppError sandbox_not_found unless it is stopped or paused; sandbox_unavailable */
export async function findStoppedDisk(
  hypervisor: Pick<Hypervisor, "find" | "format">,
  sandboxId: string,
  dir: string,
): Promise<StoppedDisk> {
  const names = await namesIn(dir);
  const isRunning = (await findVmProcesses(hypervisor, dir)).length > 0;
  if (names.length === 0 || isRunning) {
    throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not stopped`);
  }
  const unavailable = (why: string) =>
    new AppError("sandbox_unavailable", `the disk of sandbox ${sandboxId} cannot be used: ${why}`);
  const record = await readVmRecord(dir);
  if (record?.origin === undefined) throw unavailable(`its record ${VM_RECORD} cannot be read`);
  const { diskLayers, diskFile } = hypervisor.format;
  const whole = { ...record, origin: record.origin };
  if (await hasSavedMemory(dir)) return { record: whole, overlays: [join(dir, PAUSED, diskFile)] };
  const missing = diskLayers.find(({ name, isOptional }) => !isOptional && !names.includes(name));
  if (missing !== undefined) throw unavailable(`its file ${missing.name} is missing`);
  const overlays = diskLayers.flatMap(({ name }) => (names.includes(name) ? join(dir, name) : []));
  return { record: whole, overlays };
}

/** The guest without its programs. It needs nothing that the disk's content could have broken. */
export function toIdleGuest(guest: GuestSpec): GuestSpec {
  const { probe: _probe, start: _start, user: _user, ...rest } = guest;
  return { ...rest, command: [], args: [], workingDir: "/" };
}
