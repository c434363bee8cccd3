/**
 * Remembers the digests of large files, because hashing one takes seconds. A file is known by its
 * stamp: inode, size and time of the last write. One cache serves all threads.
 */
import { LRUCache } from "lru-cache";
import type { Clock } from "../../domain/index.ts";

const MAX_REMEMBERED = 4_096;

export class DigestCache {
  readonly #clock: Pick<Clock, "monotonic">;
  /** By stamp. */
  readonly #known = new LRUCache<string, { readonly at: number; readonly digest: Promise<string> }>(
    { max: MAX_REMEMBERED },
  );

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** Calls `read` unless the digest is known, or is being read for another caller. */
  async get(stamp: string, maxAgeMs: number, read: () => Promise<string>): Promise<string> {
    const now = this.#clock.monotonic();
    const known = this.#known.get(stamp);
    if (known !== undefined && now - known.at < maxAgeMs) {
      // The other caller's link to the file may have been removed.
      const digest = await known.digest.catch(() => undefined);
      if (digest !== undefined) return digest;
    }
    const reading = read();
    this.#known.set(stamp, { at: now, digest: reading });
    return reading;
  }
}
