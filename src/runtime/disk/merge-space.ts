/** Reserves space for the merges of one disk. A merge that lacks it gives way to smaller ones. */
import {
  AppError,
  SMALL_MERGE_BYTES,
  findDiskFailure,
  formatBytes,
  isAppError,
  runWithSpace,
  type WithSpace,
} from "../../domain/index.ts";

class Refusal extends Error {}

/** Rethrows every error but that of a merge which lacks space. */
export function ignoreRefusal(error: unknown): void {
  if (!(error instanceof Refusal)) throw error;
}

export class MergeSpace {
  /** Merges that write more would be refused too. */
  maxBytes = Infinity;
  readonly #withSpace: WithSpace;
  /** About the first refusal, which is that of the most useful merge. */
  #waiting: AppError | undefined;

  constructor(withSpace: WithSpace) {
    this.#withSpace = withSpace;
  }

  /** @throws the work's errors, and one for `ignoreRefusal`, also if the disk fills meanwhile */
  async run<T>(what: string, bytes: number, work: () => Promise<T>): Promise<T> {
    try {
      return await runWithSpace(this.#withSpace, bytes, work);
    } catch (error) {
      const isRefused = isAppError(error, "disk_space_low");
      if (!isRefused && findDiskFailure(error) !== "disk_space_low") throw error;
      const available = isRefused ? error.meta["available"] : undefined;
      const isKnown = typeof available === "number";
      this.maxBytes = Math.min(
        bytes - 1,
        isKnown ? Math.max(available, SMALL_MERGE_BYTES) : bytes / 2,
      );
      const why = isKnown ? `${formatBytes(available)} are available` : "the disk has become full";
      const message = `${what} waits for ${formatBytes(bytes)} of free space; ${why}`;
      this.#waiting ??= new AppError("disk_space_low", message, { meta: { needed: bytes } });
      throw new Refusal(message);
    }
  }

  /** @throws AppError disk_space_low */
  assertNoneWaits(): void {
    if (this.#waiting !== undefined) throw this.#waiting;
  }
}
