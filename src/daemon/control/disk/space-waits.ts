/**
 * Repeats work that lacked disk space, when the node has room again. The work has ended before it
 * waits, so it holds no reservation, lock or pack, and waiters cannot block each other.
 */
import {
  AppError,
  backoffMs,
  errorText,
  findDiskFailure,
  formatBytes,
  isAppError,
  untilAborted,
  type Waiter,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { SPACE_REMEDY, type Room, type Space } from "./space.ts";

const CHECK_PAUSES = { firstMs: 200, maxMs: 2_000 } as const;
/** For a moment, a neighbour's finished image is neither reserved nor known to eviction. */
const SETTLE_MS = 2_000;
/** The work is also repeated without room: it may need less by now, or another node may have room. */
const REPEAT_PAUSES = { firstMs: 30_000, maxMs: 300_000 } as const;
/** After a write has failed, work needs a multiple of what it had written. */
const FULL_DISK = { factor: 1.5, minBytes: 16 * 1024 ** 2, attempts: 6 } as const;
/** The catalog needs some time to reopen after the disk was full. */
const FULL_DISK_PAUSES = { firstMs: 1_000, maxMs: 16_000 } as const;

interface SpaceWaitDeps extends NodeDeps<"nodeId" | "clock"> {
  readonly space: Pick<Space, "makeRoom">;
}

interface WaitOptions {
  readonly signal: AbortSignal;
  readonly waiter: Waiter;
  /** The wait fails when no waiter of the node has got room for this long. */
  readonly limitMs: number;
  /** Returns what the failed attempt has written. */
  readonly writtenBytes?: () => number;
  /** Returns true if the caller has a better remedy for the error than waiting. */
  readonly hasAlternative?: (error: unknown) => boolean;
}

interface Need {
  readonly bytes: number;
  isGranted: boolean;
}

/** Returns the size of a reservation that was refused, or undefined for any other error. */
function readRefusedBytes(error: unknown): number | undefined {
  const isRefusal =
    isAppError(error, "disk_space_low") || isAppError(error, "storage_not_writable");
  const needed = isRefusal ? error.meta["needed"] : undefined;
  return typeof needed === "number" ? needed : undefined;
}

/**
 * Errors of LevelDB and of a conversion's threads have the system's code only in their text. No other
 * text counts, because it may quote a guest or an image.
 */
function isFailedWrite(error: unknown): boolean {
  if (isAppError(error, "catalog_degraded")) return /ENOSPC|No space left/.test(errorText(error));
  const isOfHost = isAppError(error, "disk_space_low") || isAppError(error, "internal");
  const cause = isOfHost ? error.cause : undefined;
  if (cause instanceof Error && /^(ENOSPC|EDQUOT): /.test(cause.message)) return true;
  return findDiskFailure(error) === "disk_space_low";
}

export class SpaceWaits {
  readonly #deps: SpaceWaitDeps;
  /** Oldest first. */
  readonly #needs = new Set<Need>();
  #check: Promise<Room> | undefined;
  #fruitlessChecks = 0;
  #grantedAtMs = -Infinity;

  constructor(deps: SpaceWaitDeps) {
    this.#deps = deps;
  }

  /**
   * @throws AppError disk_space_low or storage_not_writable if no room is to be expected; the other
   * errors of the work; the signal's reason
   */
  async run<T>(work: () => Promise<T>, options: WaitOptions): Promise<T> {
    const { clock } = this.#deps;
    const { signal, waiter, limitMs } = options;
    let sinceMs: number | undefined;
    let failedWrites = 0;
    for (let attempt = 1; ; attempt++) {
      try {
        return await work();
      } catch (thrown) {
        signal.throwIfAborted();
        const hasFilledDisk = readRefusedBytes(thrown) === undefined && isFailedWrite(thrown);
        const error = hasFilledDisk ? this.#toFullDiskError(options.writtenBytes?.() ?? 0) : thrown;
        const bytes = readRefusedBytes(error);
        if (bytes === undefined || options.hasAlternative?.(error) === true) throw error;
        sinceMs ??= clock.monotonic();
        const leftMs = Math.max(sinceMs, this.#grantedAtMs) + limitMs - clock.monotonic();
        if (leftMs <= 0 || (hasFilledDisk && ++failedWrites >= FULL_DISK.attempts)) throw error;
        if (hasFilledDisk) await clock.sleep(backoffMs(FULL_DISK_PAUSES, failedWrites), { signal });
        // An attempt without room would fill the disk again.
        const repeatMs = hasFilledDisk ? Infinity : backoffMs(REPEAT_PAUSES, attempt);
        if (!(await this.#awaitRoom(bytes, Math.min(leftMs, repeatMs), options))) throw error;
        await waiter.resume();
      }
    }
  }

  #toFullDiskError(writtenBytes: number): AppError {
    const needed = Math.ceil(Math.max(FULL_DISK.minBytes, writtenBytes * FULL_DISK.factor));
    const need = `about ${formatBytes(needed)} are needed on node ${this.#deps.nodeId}`;
    return new AppError("disk_space_low", `the disk became full: ${need}; ${SPACE_REMEDY}`, {
      meta: { needed },
    });
  }

  /** @returns false if another attempt is pointless */
  async #awaitRoom(bytes: number, maxMs: number, { signal, waiter }: WaitOptions) {
    const { clock, nodeId } = this.#deps;
    const beganMs = clock.monotonic();
    const message =
      `waiting for ${formatBytes(bytes)} of disk space on node ${nodeId}, ` +
      "which other work or images in use still occupy";
    const need: Need = { bytes, isGranted: false };
    let expectedAtMs: number | undefined;
    this.#needs.add(need);
    this.#fruitlessChecks = 0;
    try {
      for (;;) {
        this.#check ??= this.#grantRoom().finally(() => (this.#check = undefined));
        const { expectedBytes } = await untilAborted(this.#check, signal);
        const nowMs = clock.monotonic();
        if (need.isGranted || nowMs - beganMs >= maxMs) return true;
        if (bytes <= expectedBytes) {
          expectedAtMs = nowMs;
          waiter.pause({ reason: "disk_space", message });
        } else if (nowMs - (expectedAtMs ?? beganMs) >= SETTLE_MS) {
          // The neighbours may have written a layer or a base snapshot that the work needs too.
          return expectedAtMs !== undefined;
        }
      }
    } finally {
      this.#needs.delete(need);
    }
  }

  /** One check serves all waiters. A need that does not fit keeps no smaller need waiting. */
  async #grantRoom(): Promise<Room> {
    const { clock, space } = this.#deps;
    await clock.sleep(backoffMs(CHECK_PAUSES, ++this.#fruitlessChecks));
    const sizes = [...this.#needs].map(({ bytes }) => bytes);
    const room = await space.makeRoom(sizes.length === 0 ? 0 : Math.max(1, Math.min(...sizes)));
    let leftBytes = room.availableBytes;
    for (const need of this.#needs) {
      if (leftBytes === 0 || need.bytes > leftBytes) continue;
      leftBytes -= need.bytes;
      need.isGranted = true;
      this.#grantedAtMs = clock.monotonic();
      this.#fruitlessChecks = 0;
    }
    return room;
  }
}
