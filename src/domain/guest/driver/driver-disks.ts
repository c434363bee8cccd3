/** The part of a runtime driver that tells what guests take of the host's disk, and stops them. */
import type { TakeChanges } from "../../base/changes.ts";
import type { LinkedFile } from "../../base/content-store.ts";
import type { AppError } from "../../base/errors.ts";
import type { SandboxFile } from "./driver-moves.ts";

/** A guest that can write to the host's disk now. */
export interface WritingGuest {
  /** Identifies the VM: a sandbox that gets a new VM gets a new key. */
  readonly key: string;
  /** The sandbox or build that the guest belongs to. Absent for the boot of a template. */
  readonly sandboxId?: string;
  readonly templateId?: string;
  /** The guest boots for a snapshot, in a folder that `measure` does not count. */
  readonly isBoot: boolean;
  /** A full disk has suspended the guest, which continues when there is space. */
  readonly isSuspended: boolean;
  /** The guest is suspended by `suspend`. */
  readonly isWaiting?: boolean;
  /** By how much its disk has grown since the driver has started or found the VM. */
  readonly diskBytes: number;
  /** Like `diskBytes`, for its volumes. Negative if it has freed space. */
  readonly volumeBytes: number;
}

export interface DriverDisks {
  /**
   * Measures the files of a sandbox in any state, without those that it shares with its template or
   * snapshot. Cheap for a running sandbox that has written nothing since the last call.
   */
  measure(sandboxId: string): Promise<number>;
  /**
   * Like `measure` for each running sandbox, by its id; one that fails is left out. Covers all
   * sandboxes; the results of several drivers merge as `Changes` describes.
   */
  readonly takeSizeChanges: TakeChanges<number>;
  /**
   * Measures the guests that run or boot, by their keys. Cheap enough for several calls a second.
   * Covers all sandboxes, as `takeSizeChanges` does.
   */
  readonly takeGuestChanges: TakeChanges<WritingGuest>;
  /**
   * Keeps a sandbox's guest from running until `resume`, or until the next daemon starts. The reason
   * is its `note`, and the error of new requests. Requests that are under way wait. `pause` and
   * `remove` still work.
   */
  suspend(key: string, reason: AppError): Promise<void>;
  /** Undoes `suspend`. Does nothing for another sandbox. */
  resume(sandboxId: string): Promise<void>;
  /** Has a running guest flush its file systems. A suspended or silent guest is no error. */
  flush(sandboxId: string): Promise<void>;
  /** Whether the saved memory of a paused sandbox may have writes that its volumes lack. */
  hasUnflushedVolumes(sandboxId: string): Promise<boolean>;
  /**
   * Ends the guest's programs, and lets it flush its file systems and power off. The sandbox keeps
   * its disk. Commands and boots that are under way fail with the reason.
   * @param options.signal ends the VM at once, without the rest of the flush
   */
  stop(key: string, reason: AppError, options: { signal: AbortSignal }): Promise<void>;
  /** Like `stop`, for the VM with that process. Does nothing for one that it does not know. */
  stopProcess(
    vm: { readonly pid: number; readonly dir: string },
    reason: AppError,
    options: { signal: AbortSignal },
  ): Promise<void>;
}

/** Runs work that writes that many bytes. @throws AppError disk_space_low, storage_not_writable */
export type WithSpace = <T>(bytes: number, work: () => Promise<T>) => Promise<T>;

/** Calls a `WithSpace` of another thread. The work's result and its error stay in this one. */
export async function runWithSpace<T>(
  withSpace: WithSpace,
  bytes: number,
  work: () => Promise<T>,
): Promise<T> {
  let working: Promise<T> | undefined;
  await withSpace(bytes, async () => {
    working = work();
    await Promise.allSettled([working]);
  });
  return working as Promise<T>;
}

/** A nearly full disk needs the small merges that keep its chains short, so these reserve none. */
export const SMALL_MERGE_BYTES = 16 * 1024 ** 2;

/** How little of a layer's data must be deleted for its space to be freed. */
export type FreeingEffort = "none" | "usual" | "raised" | "full";

/**
 * Looks after the layers of disks. A key is the id of a sandbox, or the path of a volume's image.
 */
export interface DriverLayers {
  /** Sets the listener for disks that may need `compact`. */
  onChange(listener: (key: string) => void): void;
  /**
   * Seals what no guest writes any more, frees the space of deleted data, and makes the merges
   * that are worth their cost.
   * @param options.sealsDiscards also frees what a running guest has discarded since its last save
   * @returns whether to call again later, because a guest may still discard data of its layers
   * @throws AppError disk_space_low, which says what waits, after all work that needs less space
   */
  compact(
    key: string,
    options: {
      effort?: FreeingEffort;
      sealsDiscards?: boolean;
      onTrimmed?: (freedBytes: number) => unknown;
      withSpace: WithSpace;
      signal: AbortSignal;
    },
  ): Promise<boolean>;
  /** Sets the function that tries to repair a stored file. A start or a save waits for its result. */
  onDamage(repair: (digest: string) => Promise<void>): void;
  /** Lists the immutable files of all sandboxes, snapshots and templates. */
  listLinks(): AsyncIterable<LinkedFile>;
  /** Describes a damaged layer that the sandbox's guest has met, until the layer is repaired. */
  findWarning(sandboxId: string): string | undefined;
  /**
   * Lists a snapshot's files as they are stored, for `importSnapshot` with `isLayered`.
   * @throws AppError snapshot_not_found
   */
  exportSnapshot(snapshot: { readonly dir: string; readonly templateId: string }): Promise<{
    readonly description: Readonly<Record<string, number>>;
    readonly files: readonly SandboxFile[];
  }>;
}

export interface SaveSize {
  /** What the result counts in quotas. */
  readonly bytes: number;
  /** The part that needs new space on the disk. */
  readonly newBytes: number;
}

/** Adjacent chunks of a disk that were written over its root filesystem. */
export interface ChangedRun {
  readonly index: number;
  readonly count: number;
  /** Absent for zeros. `hashes` are those that a sealed layer has recorded, as in a manifest. */
  readonly from?: {
    readonly path: string;
    readonly offset: number;
    readonly hashes: Uint8Array | undefined;
  };
}

/** Makes a new root filesystem from an earlier one and the changes to it. */
export interface ChangeTarget {
  /**
   * @param parent the digest of the earlier root filesystem
   * @returns the `rootfsPath` of the result
   * @throws DamagedFile with the path of a run that differs from its hashes
   */
  store(parent: string, runs: readonly ChangedRun[]): Promise<string>;
  /** Reads chunks of the earlier root filesystem. Is called only after `store`. */
  readParent(parent: string, indexes: readonly number[]): Promise<readonly Uint8Array[]>;
}
