/**
 * The chunks of images that this node does not hold, in small packs within a size limit. The packs
 * are not flushed, because every reader checks a chunk and a damaged one is fetched again. The
 * pack that was used least recently is evicted first, as a whole.
 */
import { randomInt } from "node:crypto";
import { open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  CHUNK_FOLDERS,
  CHUNK_SIZE_BYTES,
  FIRST_CACHE_WRITER,
  KeyedLock,
  isCachePack,
  noneIfMissing,
  packPath,
  parsePackName,
  slices,
  type CacheWriter,
  type ChunkCache,
} from "../../domain/index.ts";
import { decodeEntry, encodeEntry, splitEntries } from "../../formats/packs/entries.ts";
import type { ChunkLocation } from "../../formats/packs/entries.ts";
import { PACK_HEADER_BYTES, readPackDigest } from "../../formats/packs/pack-file.ts";
import { PackWriter } from "../../formats/packs/pack-writer.ts";
import type { PackStore } from "./pack-store.ts";
import { readByHash } from "./packed-image.ts";

/** An eviction loses little of a small cache, and a large cache has few files. */
const PACKS_PER_CACHE = 32;
const MAX_PACK_BYTES = 8 * 1024 * 1024;
/** The share of the cache that is evicted in advance, so that one scan makes room for many chunks. */
const EVICTED_SHARE = 0.05;
/** More would delay the catalog, whose writes use the same threads. */
const FILES_AT_ONCE = 16;

const toHash = (name: string): Buffer => Buffer.from(name, "hex");

export class PackCache implements ChunkCache {
  readonly dir: string;
  readonly limitBytes: number;
  readonly #store: PackStore;
  readonly #packs = new Map<number, { bytes: number; digest: string }>();
  readonly #lock = new KeyedLock();
  #loaded: Promise<unknown> = Promise.resolve();
  #onRelease: (() => void) | undefined;
  #bytes = 0;
  #incomingBytes = 0;
  #evictedBytes = 0;

  constructor(store: PackStore, limitBytes: number) {
    this.#store = store;
    this.dir = store.dir;
    this.limitBytes = limitBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get evictedBytes(): number {
    return this.#evictedBytes;
  }

  /** Counts the packs of earlier runs, and applies a limit that was lowered. Call this first. */
  load(): Promise<void> {
    const loading = this.#lock.run("space", async () => {
      const names = await readdir(join(this.dir, CHUNK_FOLDERS.cache)).catch(noneIfMissing);
      const packs = names.flatMap((name) => parsePackName(name) ?? []).filter(isCachePack);
      for (const some of slices(packs, FILES_AT_ONCE)) {
        await Promise.all(some.map((pack) => this.#loadPack(pack).catch(() => this.#evict(pack))));
      }
      await this.#shrinkTo(this.limitBytes);
    });
    this.#loaded = loading.catch(() => undefined);
    return loading;
  }

  async #loadPack(pack: number): Promise<void> {
    const file = await open(packPath(this.dir, pack), "r");
    try {
      const { buffer } = await file.read(Buffer.alloc(PACK_HEADER_BYTES), 0, PACK_HEADER_BYTES, 0);
      this.#count(pack, (await file.stat()).size, readPackDigest(buffer));
    } finally {
      await file.close();
    }
  }

  #count(pack: number, bytes: number, digest: string): void {
    const before = this.#packs.get(pack)?.bytes ?? 0;
    if (bytes <= before && this.#packs.has(pack)) return;
    this.#packs.set(pack, { bytes, digest });
    this.#bytes += bytes - before;
  }

  readonly #find = (hash: Uint8Array): ChunkLocation | undefined => {
    const location = this.#store.find(hash);
    return location && isCachePack(location.pack) && !this.#packs.has(location.pack)
      ? undefined
      : location;
  };

  async has(name: string): Promise<boolean> {
    await this.#loaded;
    return this.#find(toHash(name)) !== undefined;
  }

  async read(names: readonly string[]): Promise<(Uint8Array | undefined)[]> {
    await this.#loaded;
    return readByHash(this.dir, this.#find, names.map(toHash)).catch(() =>
      names.map(() => undefined),
    );
  }

  async dropDamaged(name: string): Promise<boolean> {
    await this.#loaded;
    const hash = toHash(name);
    const location = this.#store.find(hash);
    if (location === undefined) return false;
    const isEvicted = this.#find(hash) === undefined;
    const [chunk] = await this.read([name]);
    if (chunk !== undefined) return false;
    await this.#store.index.remove(encodeEntry(hash, location));
    return !isEvicted;
  }

  openWriter(digest: string): CacheWriter {
    const issueTicket = () => ({
      dir: this.dir,
      writer: FIRST_CACHE_WRITER + randomInt(FIRST_CACHE_WRITER),
      maxPackBytes: Math.min(MAX_PACK_BYTES, this.limitBytes / PACKS_PER_CACHE),
      digest,
    });
    const own = new PackWriter(issueTicket());
    const adding = new Set<Promise<void>>();
    const onEntries = (entries: Uint8Array): void => {
      for (const entry of splitEntries(entries)) {
        const { pack, offset, length } = decodeEntry(entry);
        this.#count(pack, offset + length, digest);
      }
      const added = this.#store.index.put(entries, (_, present) => !this.#store.isKept(present));
      adding.add(added);
      // A failure stays for the next `settle`.
      added.then(
        () => adding.delete(added),
        () => undefined,
      );
    };
    return {
      // With a common ticket, a writer could create an evicted pack that the other one continues.
      get ticket() {
        return issueTicket();
      },
      onEntries,
      write(hash, bytes) {
        own.put(hash, bytes);
        onEntries(own.takeEntries());
      },
      async settle() {
        const all = [...adding];
        await Promise.all(all).finally(() => all.forEach((promise) => adding.delete(promise)));
      },
    };
  }

  reserve(chunks: number): Promise<() => void> {
    const bytes = chunks * CHUNK_SIZE_BYTES;
    return this.#lock.run("space", async () => {
      // Otherwise a small cache could evict chunks before their guests have read them.
      while (this.#incomingBytes > 0 && this.#incomingBytes + bytes > this.limitBytes / 2) {
        await new Promise<void>((resolve) => (this.#onRelease = resolve));
      }
      const room = this.limitBytes - this.#incomingBytes - bytes;
      if (this.#bytes > room) await this.#shrinkTo(room - this.limitBytes * EVICTED_SHARE);
      this.#incomingBytes += bytes;
      return () => {
        this.#incomingBytes -= bytes;
        this.#onRelease?.();
      };
    });
  }

  async reclaim(bytes: number): Promise<number> {
    await this.#loaded;
    const before = this.#evictedBytes;
    await this.#shrinkTo(this.#bytes - bytes);
    return this.#evictedBytes - before;
  }

  async keepOnly(isWanted: (digest: string) => boolean): Promise<void> {
    await this.#loaded;
    const unwanted = [...this.#packs].filter(([, { digest }]) => !isWanted(digest));
    for (const [pack] of unwanted) await this.#evict(pack);
    if (unwanted.length > 0) await this.#store.dropEmptyIndex();
  }

  async #shrinkTo(bytes: number): Promise<void> {
    if (this.#bytes <= bytes) return;
    const used: { pack: number; at: number }[] = [];
    for (const some of slices([...this.#packs.keys()], FILES_AT_ONCE)) {
      const found = some.map(async (pack) => {
        const file = await stat(packPath(this.dir, pack)).catch(() => undefined);
        return { pack, at: file?.mtimeMs ?? 0 };
      });
      used.push(...(await Promise.all(found)));
    }
    for (const { pack } of used.sort((a, b) => a.at - b.at)) {
      if (this.#bytes <= bytes) return;
      await this.#evict(pack);
    }
  }

  /** An entry that stays in the index does no harm: its pack is known to be gone. */
  async #evict(pack: number): Promise<void> {
    const entries = await this.#store
      .runTask("list", { dir: this.dir, pack })
      .catch(() => new Uint8Array());
    await rm(packPath(this.dir, pack), { force: true, recursive: true });
    const bytes = this.#packs.get(pack)?.bytes ?? 0;
    this.#packs.delete(pack);
    this.#bytes -= bytes;
    this.#evictedBytes += bytes;
    await this.#store.index.remove(entries).catch(() => undefined);
  }
}
