/**
 * Keeps a file whose removal lets deletions work on a full disk: they must write the catalog and
 * copy chunks before they free anything. The file goes only for a deletion or a start of the daemon,
 * because whatever has filled the disk would otherwise take this space too.
 */
import { randomBytes } from "node:crypto";
import { open, rm, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { KeyedLock, type Clock, type Log } from "../../../domain/index.ts";
import { syncFolder } from "../../../system/durable.ts";
import { commitDeletions } from "../../../system/file-systems.ts";
import { trySystem } from "../../../system/system-calls.ts";

export const SPARE_FILE = "spare-space";

const MIB = 1024 ** 2;
/** Reopening the catalog needs 4.5 MiB, and copying a pack at most 32 MiB. */
const SIZE = { share: 1 / 64, minMib: 8, maxMib: 32 };
/** Time for which a deletion may use the space. */
const RELEASED_MS = 30_000;
/** Stays free for the catalog, so that a deletion can end in the background. */
const LEFT_BYTES = 256 * 1024;

export class SpareSpace {
  readonly #dir: string;
  readonly #path: string;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #log: Log;
  readonly #lock = new KeyedLock();
  #releasedAt = -Infinity;
  #releasedBytes = 0;

  /** @param dir the catalog's folder */
  constructor(dir: string, { clock, log }: { clock: Pick<Clock, "monotonic">; log: Log }) {
    this.#dir = dir;
    this.#path = join(dir, SPARE_FILE);
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * Creates the file if as much again stays free, and otherwise takes back what is left of the
   * released space. Never rejects: the next call tries again.
   * @param options.isUnused the request for which the space was released needs it no longer
   */
  keep({ isUnused = false } = {}): Promise<void> {
    const work = async () => {
      if (!isUnused && this.#clock.monotonic() - this.#releasedAt < RELEASED_MS) return;
      const { wanted, free, kept } = await this.#measure();
      const left = Math.min(this.#releasedBytes, free - LEFT_BYTES);
      const bytes = free >= 2 * wanted ? wanted : left;
      if (kept < bytes) await this.#allocate(bytes);
      this.#releasedBytes = 0;
    };
    return this.#lock
      .run("", work)
      .catch((err: unknown) => this.#log.debug("no spare space could be allocated", { err }));
  }

  /**
   * Removes the file if the disk is full. Never rejects, because the deletion may work anyway.
   * @param isRefused a write has failed; the free bytes do not show an exceeded quota
   * @returns whether the disk was full
   */
  release(isRefused = false): Promise<boolean> {
    const work = async () => {
      const { wanted, free, kept } = await this.#measure();
      if (free >= wanted && !isRefused) return false;
      this.#releasedAt = this.#clock.monotonic();
      if (kept === 0) return true;
      await rm(this.#path, { force: true });
      this.#releasedBytes = Math.min(kept, wanted);
      this.#log.warn("the disk is full, so its spare space was released", { bytes: kept });
      // A file system gives freed blocks out only after it has committed their removal.
      await commitDeletions(this.#dir);
      await syncFolder(this.#dir);
      return true;
    };
    return this.#lock.run("", work).catch(() => isRefused);
  }

  async #measure() {
    const { bsize, blocks, bavail } = await statfs(this.#dir);
    const mib = Math.floor((blocks * bsize * SIZE.share) / MIB);
    const file = await stat(this.#path).catch(() => undefined);
    return {
      wanted: Math.min(SIZE.maxMib, Math.max(SIZE.minMib, mib)) * MIB,
      free: bavail * bsize,
      // A copy of the data folder may have made the file sparse.
      kept: (file?.blocks ?? 0) * 512,
    };
  }

  async #allocate(bytes: number): Promise<void> {
    const file = await open(this.#path, "w", 0o600);
    try {
      trySystem("fallocate", file.fd, 0, 0, bytes);
      if ((await file.stat()).blocks * 512 >= bytes) return;
      // Some file systems allocate nothing in advance, and compress zeros.
      for (let at = 0; at < bytes; at += MIB)
        await file.writeFile(randomBytes(Math.min(MIB, bytes - at)));
      await file.sync();
    } finally {
      await file.close();
    }
  }
}
