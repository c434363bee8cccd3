/**
 * Finds a machine for a sandbox that has chosen its size. That is its snapshot's machine if the
 * size fits, and otherwise a base snapshot, in which the image starts anew.
 */
import { rm } from "node:fs/promises";
import {
  AppError,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestSize,
  MAX_GUEST_SIZE,
  type Sizing,
  type WithSpace,
  findSavedArchitecture,
  fitsSize,
  formatGuestSize,
  isAppError,
} from "../../../domain/index.ts";
import type { BaseSnapshots } from "./base-snapshots.ts";
import { findSizeClass } from "./size-classes.ts";
import type { SnapshotRecord } from "../hypervisor.ts";
import { countBlocks, maxSize, onlineSize } from "../guests/machine-size.ts";

export interface SizedRestore {
  readonly snapshot: DriverSnapshot;
  readonly record: SnapshotRecord;
  readonly size: GuestSize;
  readonly sizing: Sizing;
  readonly bases: BaseSnapshots;
  /** Folder for a snapshot that exists only meanwhile. The sandbox keeps links to its files. */
  readonly scratchDir: string;
  readonly signal: AbortSignal;
  readonly withSpace: WithSpace | undefined;
  /** Starts the sandbox and gives it its size. Leaves nothing behind on failure. */
  readonly restore: (snapshot: DriverSnapshot) => Promise<DriverSandbox>;
}

/** @throws AppError size_unavailable, and as `restore` */
export async function restoreSized(sized: SizedRestore): Promise<DriverSandbox> {
  const { snapshot, record, size, sizing, bases, scratchDir: dir, signal, restore } = sized;
  const { templateId } = snapshot;
  const max = maxSize(record.machine);
  const name = snapshot.snapshotId ?? templateId;
  let why = `sandboxes of ${name} can have at most ${formatGuestSize(max)}`;
  // The guest may fail to shrink. A smaller base snapshot need not shrink, and is tried then.
  const hasBetterBase =
    record.awaitsImage === true &&
    countBlocks(size.memoryMib) < countBlocks(onlineSize(record.machine).memoryMib);
  if (fitsSize(sizing.max, max) && !hasBetterBase) {
    try {
      return await restore(snapshot);
    } catch (error) {
      if (!isAppError(error, "size_unavailable") || record.awaitsImage === true) throw error;
      why = error.message;
    }
  }
  const refusal = (hint: string) => new AppError("size_unavailable", why, { meta: { hint } });
  if (!sizing.mayStartAnew && record.awaitsImage !== true) {
    throw refusal(
      "its programs continue in the machine that they were saved in; to choose larger sizes later, " +
        "take snapshots and commits of a sandbox that was started with --max-cpus and --max-memory",
    );
  }
  const sizeClass = findSizeClass(size, sizing.max);
  if (sizeClass === undefined) throw refusal(`choose at most ${formatGuestSize(MAX_GUEST_SIZE)}`);
  try {
    const linked = await bases.link(
      {
        templateId,
        rootfsPath: record.rootfsPath,
        sizeClass,
        memoryMib: size.memoryMib,
        dir,
        architecture: findSavedArchitecture(snapshot.versions.extra),
      },
      { signal, withSpace: sized.withSpace },
    );
    const sandbox = await restore(linked);
    return { ...sandbox, timings: { ...linked.timings, ...sandbox.timings } };
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
