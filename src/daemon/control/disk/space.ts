/**
 * Reserves disk space for big writes. A build, download or snapshot states the most that it needs
 * and reserves that space until it ends, so that two of them don't count on the same free space. If
 * there is too little, unneeded files are evicted first.
 */
import {
  AppError,
  assertGrowable,
  backoffMs,
  formatBytes,
  isAppError,
  assertWritable,
  isDiskFull,
  type GuestSpec,
  type NodeStorage,
  type RuntimeDriver,
  type SaveSize,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "./meter.ts";

export interface Reservation {
  /** Reports written bytes, which are no longer free on the disk. */
  wrote(bytes: number): void;
  /** Releases the reservation. May be called twice. */
  release(): void;
}

/**
 * Writes that keep existing sandboxes and volumes usable, or lead to free space. They need only
 * their bytes, however full the disk is in percent.
 */
const ESSENTIAL_WRITES = ["start", "save", "merge"] as const;

/** Purpose of a reservation, for metrics and messages. */
export type BigWrite =
  "build" | "fetch" | "snapshot" | "import" | "upload" | (typeof ESSENTIAL_WRITES)[number];

const isEssential = (what?: BigWrite): boolean => ESSENTIAL_WRITES.some((write) => write === what);

/** Ends the message of a refusal, because the error of a job has no hint. */
export const SPACE_REMEDY =
  "delete what is not needed (`templatecenter storage` names the largest users), or enlarge the disk";

/** The space for a build. */
export interface Room {
  readonly availableBytes: number;
  /** The most that may become available without an operator. Negative if no write will succeed. */
  readonly expectedBytes: number;
}

export interface Space {
  /**
   * Reserves the most that a write needs.
   * @throws AppError storage_not_writable, disk_space_low with `needed` and `available` bytes
   */
  reserve(bytes: number, what: BigWrite): Promise<Reservation>;
  /**
   * Call this before a snapshot of a sandbox, a rollback, a commit or an import.
   * @throws AppError storage_not_writable
   */
  assertWritable(): Promise<void>;
  /** Frees space as `assertWritable` does, also for that many bytes, and measures the disk. */
  measureForWrite(bytes: number): Promise<NodeStorage>;
  /**
   * Subscribes to shortages. A write waits until `reclaim` has freed what it can.
   * @param reclaim returns false if too little can be removed, so that no retry would help. An
   *   essential write keeps a sandbox or a volume usable.
   * @param expected returns the most bytes that `reclaim` may free later, but cannot free yet
   * @returns the function that unsubscribes
   */
  onShort(
    reclaim: (bytes: number, isEssential: boolean) => Promise<boolean>,
    expected?: () => number | Promise<number>,
  ): () => void;
  /** Tries to free the space for a build of that size, and reserves nothing. */
  makeRoom(bytes: number): Promise<Room>;
}

export interface SpaceDeps extends NodeDeps<"nodeId" | "log" | "clock"> {
  readonly meter: DiskMeter;
  /** Called for each write that was refused for lack of space. */
  readonly onRefused?: (what: BigWrite) => void;
}

/** Space that big writes leave free for the catalog, logs and sandboxes: 1 %, at most 256 MiB. */
const RESERVE = { share: 0.01, maxBytes: 256 * 1024 ** 2 } as const;

/**
 * Space that guests and uploads leave free, so that the node can still pause and start sandboxes:
 * 10 %, at most 2 GiB.
 */
export const guestReserveBytes = (totalBytes: number): number =>
  Math.min(2 * 1024 ** 3, Math.floor(totalBytes / 10));

/**
 * Other writes may take the space that was just freed, removed packs stay while a conversion runs,
 * and nothing is removed while a member joins. So a write retries for this long. The first attempt
 * does not count, because it may wait for a member that has just been lost.
 */
const MAX_RECLAIM_MS = 15_000;
const RECLAIM_PAUSES = { firstMs: 100, maxMs: 2_000 } as const;

/** Device state, and data that a guest writes to its disk while it starts. */
const BOOT_BYTES = 64 * 1024 ** 2;

/** Largest possible size of a guest's snapshot: all of its memory. */
export const snapshotBytes = ({ memoryMib }: Pick<GuestSpec, "memoryMib">): number =>
  memoryMib * 1024 ** 2 + BOOT_BYTES;

/** Runs work that writes that many bytes. @throws AppError as `Space.reserve` */
export async function withSpace<T>(
  space: Pick<Space, "reserve">,
  bytes: number,
  work: () => Promise<T>,
  what: BigWrite = "snapshot",
): Promise<T> {
  const reservation = await space.reserve(bytes, what);
  return work().finally(() => reservation.release());
}

/** Size of a pause or snapshot of a running sandbox, with its written disk. */
export async function estimateSave(
  driver: Pick<RuntimeDriver, "capabilities" | "measureSave">,
  sandboxId: string,
  guest: Pick<GuestSpec, "memoryMib">,
): Promise<SaveSize> {
  if (!driver.capabilities.runsGuests) return toSaveSize(0);
  // If the sandbox does not run, the save itself says why.
  const measured = await driver.measureSave?.(sandboxId).catch(() => undefined);
  return measured ?? toSaveSize(snapshotBytes(guest));
}

/** For a save that shares nothing. */
export const toSaveSize = (bytes: number): SaveSize => ({ bytes, newBytes: bytes });

function reservedBytes({ total_bytes }: NodeStorage, what?: BigWrite): number {
  // Only a running guest can delete its files.
  if (what === "start") return 0;
  if (what === "upload") return guestReserveBytes(total_bytes);
  return Math.min(RESERVE.maxBytes, Math.floor(total_bytes * RESERVE.share));
}

/** Reports whether a build of that size would be admitted to a disk with that much free space. */
export const admitsBuild = (
  storage: NodeStorage,
  { deleteOnly }: DiskMeter["thresholds"],
  bytes: number,
): boolean =>
  storage.free_bytes - reservedBytes(storage) >= bytes &&
  100 * (1 - storage.free_bytes / storage.total_bytes) < deleteOnly;

const isAboveThreshold = (storage: NodeStorage, what?: BigWrite): boolean =>
  storage.mode === "delete_only" && (!isEssential(what) || storage.write_error !== undefined);

export function createSpace({ nodeId, meter, log, clock, onRefused }: SpaceDeps): Space {
  const held = new Set<{ readonly bytes: number; left: number }>();
  const subscribers = new Set<Parameters<Space["onShort"]>>();

  const available = (storage: NodeStorage, what?: BigWrite): number =>
    Math.max(
      0,
      [...held].reduce(
        (free, { left }) => free - left,
        storage.free_bytes - reservedBytes(storage, what),
      ),
    );
  /**
   * Number of missing bytes; 0 if free space is unknown, so that an unreadable disk refuses
   * nothing.
   */
  const missingBytes = (bytes: number, storage: NodeStorage, what?: BigWrite): number => {
    if (storage.mode === "unknown" || bytes === 0) return 0;
    // Evicting everything would not help.
    if (bytes > storage.total_bytes) return 0;
    if (storage.mode === "delete_only" && !isDiskFull(storage)) return 0;
    const { thresholds } = meter;
    const total = storage.total_bytes;
    // `assertWritable` names no purpose, and refuses earlier. The mode follows a rounded percentage.
    const isRefused = what === undefined ? isDiskFull(storage) : isAboveThreshold(storage, what);
    const maxPercent = thresholds.reject - (what === undefined ? 1 : 0);
    const above = isRefused
      ? Math.max(1, total - storage.free_bytes - (total * maxPercent) / 100)
      : 0;
    return Math.ceil(Math.max(bytes - available(storage, what), above));
  };
  /** Measures the disk, after attempts to free space if it is short. */
  const measureAfterReclaim = async (bytes: number, what?: BigWrite, maxMs = MAX_RECLAIM_MS) => {
    let untilMs: number | undefined;
    for (let attempt = 1; ; attempt++) {
      const before = await meter.measure();
      const short = missingBytes(bytes, before, what);
      if (short <= 0 || subscribers.size === 0) return before;
      log.debug("freeing disk space for a big write", { needed_bytes: bytes, short_bytes: short });
      let canRetry = false;
      for (const [reclaim] of subscribers)
        if (await reclaim(short, isEssential(what))) canRetry = true;
      const after = await meter.measure();
      const isShort = missingBytes(bytes, after, what) > 0;
      untilMs ??= clock.monotonic() + maxMs;
      if (!isShort || !canRetry || clock.monotonic() >= untilMs) return after;
      await clock.sleep(backoffMs(RECLAIM_PAUSES, attempt));
    }
  };

  return {
    onShort(...subscriber) {
      subscribers.add(subscriber);
      return () => void subscribers.delete(subscriber);
    },
    async makeRoom(bytes) {
      const storage = await measureAfterReclaim(bytes, "build", 0);
      if (storage.mode === "unknown") return { availableBytes: Infinity, expectedBytes: Infinity };
      const isRefusing = isAboveThreshold(storage);
      const availableBytes = isRefusing ? 0 : available(storage);
      // Not every neighbour reports its writes, and what it has written may be evicted after it.
      let freed = [...held].reduce((sum, reservation) => sum + reservation.bytes, 0);
      for (const [, expected] of subscribers) freed += (await expected?.()) ?? 0;
      const { total_bytes: total, free_bytes } = storage;
      const free = Math.min(total, free_bytes + freed);
      const staysFull = freed === 0 || 100 * (1 - free / total) >= meter.thresholds.deleteOnly;
      const keepsRefusing = isRefusing && (staysFull || !isDiskFull(storage));
      return { availableBytes, expectedBytes: keepsRefusing ? -1 : free - reservedBytes(storage) };
    },
    measureForWrite: (bytes) => measureAfterReclaim(bytes),
    async assertWritable() {
      assertWritable(nodeId, await measureAfterReclaim(1));
    },
    async reserve(bytes, what) {
      const storage = await measureAfterReclaim(bytes, what);
      // Runs synchronously from here, so that simultaneous requests are served one after the other.
      const free = available(storage, what);
      try {
        if (isAboveThreshold(storage, what)) assertGrowable(nodeId, storage);
        if (storage.mode !== "unknown" && free < bytes) {
          throw new AppError(
            "disk_space_low",
            `${what}: about ${formatBytes(bytes)} are needed on node ${nodeId}, ${formatBytes(free)} are free`,
          );
        }
      } catch (error) {
        onRefused?.(what);
        const isBroken = storage.mode === "delete_only" && !isDiskFull(storage);
        if (isBroken || !isAppError(error)) throw error;
        throw new AppError(error.code, `${error.message}; ${SPACE_REMEDY}`, {
          meta: { ...error.meta, needed: bytes, available: free },
        });
      }
      const reservation = { bytes, left: bytes };
      held.add(reservation);
      return {
        wrote: (written) => (reservation.left = Math.max(0, reservation.left - written)),
        release: () => held.delete(reservation),
      };
    },
  };
}
