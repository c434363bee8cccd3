/**
 * The chunks of a node, in packs with one index. A chunk is *kept* if it is in a flushed pack of
 * `packs`, and otherwise only cached. Held images rely on kept chunks alone.
 *
 * Work that adds or needs chunks has a session, and the collector runs beside the sessions:
 *
 * - It treats the chunks that sessions have named so far as used.
 * - It leaves a pack alone in which a session finds a chunk after the collection has begun.
 * - It first only retires a pack: the index forgets its chunks, and the file stays for the sessions
 *   that are open, whose threads may have found a chunk there. Their entries restore the pack.
 */
import { randomInt } from "node:crypto";
import { rmSync } from "node:fs";
import { open, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  CHUNK_FOLDERS,
  FIRST_CACHE_WRITER,
  KeyedLock,
  chunkHash,
  findDiskFailure,
  isCachePack,
  listDataChunks,
  noneIfMissing,
  packPath,
  parsePackName,
  slices,
  toWriter,
  type ChunkManifest,
  type Log,
  type PackSession,
} from "../../domain/index.ts";
import { ENTRY_BYTES, decodeEntry, toBuffer } from "../../formats/packs/entries.ts";
import type { ChunkLocation } from "../../formats/packs/entries.ts";
import { measurePack } from "../../formats/packs/pack-file.ts";
import { runPackTask, type RunPackTask } from "../../formats/packs/pack-tasks.ts";
import type { WastefulPack } from "../../formats/packs/survey.ts";
import { syncFolder } from "../../system/durable.ts";
import { ENTRIES_PER_TURN, PackIndex } from "./pack-index.ts";

/** Also the most that the collector needs free to make progress. */
export const MAX_PACK_BYTES = 32 * 1024 * 1024;

export interface PackStoreOptions {
  /** The chunk store's folder, which is created with the first chunk. */
  readonly dir: string;
  readonly log: Log;
  /** Default: on the caller's thread. */
  readonly runTask?: RunPackTask;
}

interface OpenSession {
  readonly writer: number;
  /** Set when a thread may have begun to look for chunks that it can reuse. */
  mayReuse: boolean;
  /** Hashes and entries. */
  readonly pinned: Uint8Array[];
}

/** What one collection may rely on. */
export interface Collection {
  /** The packs that no session is writing. */
  readonly packs: number[];
  readonly pinned: readonly Uint8Array[];
  /** Reports whether a session has found a chunk in the pack meanwhile. */
  isTouched(pack: number): boolean;
}

export class PackStore {
  readonly dir: string;
  readonly index: PackIndex;
  readonly runTask: RunPackTask;
  readonly #log: Log;
  readonly #sessions = new Set<OpenSession>();
  /** By pack: the sessions that its removal waits for. Undefined while the index still lists it. */
  readonly #retired = new Map<number, Set<OpenSession> | undefined>();
  readonly #listeners = new Set<() => void>();
  readonly #lock = new KeyedLock();
  #touched: Set<number> | undefined;

  constructor({ dir, log, runTask = runPackTask }: PackStoreOptions) {
    this.dir = dir;
    this.index = new PackIndex(dir);
    this.runTask = runTask;
    this.#log = log;
  }

  /** Finds a kept or cached chunk. Its pack may be damaged or missing. @throws errors of the disk */
  find(hash: Uint8Array): ChunkLocation | undefined {
    const location = this.index.find(hash);
    return location && this.#retired.has(location.pack) ? undefined : location;
  }

  isKept = (location: ChunkLocation | undefined): location is ChunkLocation =>
    location !== undefined && !isCachePack(location.pack) && !this.#retired.has(location.pack);

  retiredBytes = (): number =>
    [...this.#retired.keys()].reduce((sum, pack) => sum + measurePack(this.dir, pack), 0);

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  noteChange(): void {
    for (const listener of this.#listeners) listener();
  }

  /** @param options.isQuiet its end is no reason for a collection */
  begin({ reuses = false, isQuiet = false } = {}): PackSession {
    const session: OpenSession = {
      writer: randomInt(FIRST_CACHE_WRITER),
      mayReuse: false,
      pinned: [],
    };
    this.#sessions.add(session);
    const { dir } = this;
    return {
      // Not earlier, or the work would delay the removal of the packs whose space it waits for.
      get ticket() {
        session.mayReuse = reuses;
        return { dir, writer: session.writer, maxPackBytes: MAX_PACK_BYTES, reuses };
      },
      add: (entries) => {
        session.pinned.push(entries);
        return this.#add(entries, (pack) => toWriter(pack) === session.writer);
      },
      put: async (chunks) => {
        // A session of its own, so that long work does not delay the removal of retired packs.
        const step = this.begin({ reuses: true, isQuiet: true });
        try {
          const entries = await this.runTask("putChunks", { ticket: step.ticket, chunks });
          await step.add(entries);
          session.pinned.push(entries);
        } finally {
          step.close();
        }
      },
      keep: (manifest) => {
        if (!session.pinned.includes(manifest.hashes)) session.pinned.push(manifest.hashes);
        return this.#findLacking(manifest);
      },
      close: () => {
        if (!this.#sessions.delete(session)) return;
        for (const [pack, waiting] of this.#retired) {
          if (waiting?.delete(session) === true) void this.#removeIfUnused(pack);
        }
        if (!isQuiet) this.noteChange();
      },
    };
  }

  /** @param isNew true for packs that are not flushed yet; their chunks replace earlier copies */
  async #add(entries: Uint8Array, isNew: (pack: number) => boolean): Promise<void> {
    const bytes = toBuffer(entries);
    const written = new Set<number>();
    for (let at = 0; at < bytes.length; at += ENTRY_BYTES) written.add(decodeEntry(bytes, at).pack);
    const unflushed = [...written].filter(isNew);
    for (const pack of unflushed) {
      const file = await open(packPath(this.dir, pack), "r");
      await file.datasync().finally(() => file.close());
    }
    if (unflushed.length > 0) {
      const folders = [join(this.dir, CHUNK_FOLDERS.packs), this.dir, dirname(this.dir)];
      await Promise.all(folders.map(syncFolder));
    }
    await this.index.put(entries, ({ pack }, present) => {
      const stays = !isNew(pack) && this.isKept(present);
      this.#touched?.add(stays ? present.pack : pack);
      if (!stays) this.#retired.delete(pack);
      return !stays;
    });
  }

  async #findLacking(manifest: ChunkManifest): Promise<number[]> {
    const lacking: number[] = [];
    const sizes = new Map<number, number>();
    // An operator may have removed a pack, and a fetch that is under way makes packs longer.
    const isInPack = ({ pack, offset, length }: ChunkLocation): boolean => {
      if (offset + length > (sizes.get(pack) ?? 0)) {
        sizes.set(pack, measurePack(this.dir, pack));
      }
      return offset + length <= (sizes.get(pack) ?? 0);
    };
    for (const some of slices(listDataChunks(manifest), 2 * ENTRIES_PER_TURN)) {
      for (const index of some) {
        const location = this.index.find(chunkHash(manifest, index));
        if (this.isKept(location) && isInPack(location)) this.#touched?.add(location.pack);
        else lacking.push(index);
      }
      await nextTurn();
    }
    return lacking;
  }

  /** Searches packs for intact chunks that the index has lost. Call it in `whileCollecting`. */
  async restoreIndex(packs: number[], signal?: AbortSignal): Promise<void> {
    const entries = await this.runTask("findUnlisted", { dir: this.dir, packs }, signal);
    // A crash may have come before their flush.
    await this.#add(entries, () => true);
    await this.index.flush();
    const chunks = entries.length / ENTRY_BYTES;
    if (chunks > 0) this.#log.info("chunks were added to the index again", { chunks });
  }

  /** Runs one piece of work on all packs at a time. */
  whileCollecting<T>(work: (collection: Collection) => Promise<T>): Promise<T> {
    return this.#lock.run("packs", async () => {
      const touched = (this.#touched = new Set<number>());
      try {
        const before = [...this.#sessions];
        const pinned = before.flatMap((session) => session.pinned);
        const names = await readdir(join(this.dir, CHUNK_FOLDERS.packs)).catch(noneIfMissing);
        const writers = new Set([...before, ...this.#sessions].map(({ writer }) => writer));
        const packs = names
          .flatMap((name) => parsePackName(name) ?? [])
          .filter((pack) => !isCachePack(pack) && !writers.has(toWriter(pack)))
          .filter((pack) => !this.#retired.has(pack));
        return await work({ packs, pinned, isTouched: (pack) => touched.has(pack) });
      } finally {
        this.#touched = undefined;
      }
    });
  }

  /**
   * Takes packs out of the store, and removes their files as soon as no session can need them.
   * Call it in the turn in which they were found untouched.
   * @returns the packs whose files are gone
   */
  async retire(packs: readonly WastefulPack[]): Promise<number[]> {
    for (const { pack } of packs) this.#retired.set(pack, undefined);
    const forget = async () => {
      for (const { pack, indexed } of packs) {
        await this.index.remove(indexed, () => this.#retired.has(pack));
      }
      // The new locations of moved chunks must outlive a power cut.
      await this.index.flush();
    };
    try {
      await forget().catch(async (error: unknown) => {
        if (findDiskFailure(error) !== "disk_space_low" || !this.#removeEarly(packs)) throw error;
        await syncFolder(join(this.dir, CHUNK_FOLDERS.packs));
        await forget();
      });
    } catch (error) {
      for (const { pack } of packs) this.#retired.delete(pack);
      throw error;
    }
    const removed: number[] = [];
    const waiting = [...this.#sessions].filter(({ mayReuse }) => mayReuse);
    for (const { pack } of packs) {
      if (!this.#retired.has(pack)) continue;
      this.#retired.set(pack, new Set(waiting.filter((session) => this.#sessions.has(session))));
      if (await this.#removeIfUnused(pack)) removed.push(pack);
    }
    return removed;
  }

  /**
   * Makes room for changing the index on a full disk that never overwrites in place, such as btrfs.
   * A crash then leaves entries without a pack, which count as missing chunks of no image.
   * @returns whether a pack was removed
   */
  #removeEarly(packs: readonly WastefulPack[]): boolean {
    if ([...this.#sessions].some(({ mayReuse }) => mayReuse)) return false;
    const unused = packs.filter(({ pack, used }) => used.length === 0 && this.#retired.has(pack));
    // Synchronously, so that no session begins in between and finds a chunk there.
    for (const { pack } of unused) rmSync(packPath(this.dir, pack), { force: true });
    return unused.length > 0;
  }

  /** Never rejects: the next collection finds a file that stays. */
  async #removeIfUnused(pack: number): Promise<boolean> {
    if (this.#retired.get(pack)?.size !== 0) return false;
    try {
      await rm(packPath(this.dir, pack), { force: true });
      return true;
    } catch (err) {
      this.#log.warn("an unused pack could not be removed", {
        path: packPath(this.dir, pack),
        err,
      });
      return false;
    } finally {
      this.#retired.delete(pack);
    }
  }

  /** Removes the index of a store without packs. */
  async dropEmptyIndex(): Promise<void> {
    const isEmpty = (folder: string) =>
      readdir(join(this.dir, folder))
        .catch(noneIfMissing)
        .then((names) => names.length === 0);
    await this.index.clearIf(
      async () => (await isEmpty(CHUNK_FOLDERS.packs)) && isEmpty(CHUNK_FOLDERS.cache),
    );
  }
}
