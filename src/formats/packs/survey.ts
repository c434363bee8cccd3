/** Finds out which chunks of the kept packs are in use, and by which image. Changes nothing. */
import { hash } from "node:crypto";
import { readFileSync, readSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  decodeChunkManifest,
  digestToHex,
  errorText,
  isCachePack,
  type ChunkRoot,
} from "../../domain/core.ts";
import { ChunkMarks, FIRST_USER, SHARED, UNUSED } from "./chunk-marks.ts";
import { ENTRY_BYTES, decodeEntry, isEmptyEntry, toKey } from "./entries.ts";
import { BUCKET_BYTES, IndexFile, bucketPosition } from "./index-file.ts";
import { PACK_HEADER_BYTES, measurePack, scanPack } from "./pack-file.ts";

const BUCKETS_PER_TURN = 256;

export interface SurveyInput {
  readonly dir: string;
  readonly roots: readonly ChunkRoot[];
  /** Hashes or entries of chunks that work in progress needs. They count for no image. */
  readonly pinned: readonly Uint8Array[];
  /** The packs that may be rewritten or removed. */
  readonly packs: readonly number[];
  /** A pack is rewritten when more than this share of it is unused. */
  readonly maxUnusedShare: number;
}

/** A pack that is to be removed, after its used chunks have been copied. */
export interface WastefulPack {
  readonly pack: number;
  readonly fileBytes: number;
  readonly used: Uint8Array;
  /** All its entries in the index. */
  readonly indexed: Uint8Array;
}

export interface Survey {
  /** Required roots that cannot be read. With any of them, no pack counts as wasteful. */
  readonly unreadable: readonly { readonly path: string; readonly reason: string }[];
  /** By owner: the space of the chunks that no other owner uses. */
  readonly ownBytes: ReadonlyMap<string, number>;
  readonly usedBytes: number;
  readonly fileBytes: number;
  readonly wasteful: readonly WastefulPack[];
}

function readRoot({ path, digest }: ChunkRoot): Uint8Array {
  const bytes = readFileSync(path);
  if (digest !== undefined && hash("sha256", bytes) !== digestToHex(digest)) {
    throw new Error("it is damaged");
  }
  return decodeChunkManifest(bytes).hashes;
}

async function visitEntries(
  index: IndexFile | undefined,
  signal: AbortSignal,
  visit: (entries: Buffer, at: number) => void,
): Promise<void> {
  if (index === undefined) return;
  const bytes = Buffer.alloc(BUCKETS_PER_TURN * BUCKET_BYTES);
  for (let bucket = 0; bucket < 2 ** index.bits; bucket += BUCKETS_PER_TURN) {
    const length = readSync(index.fd, bytes, 0, bytes.length, bucketPosition(bucket));
    for (let at = 0; at < length; at += ENTRY_BYTES) if (!isEmptyEntry(bytes, at)) visit(bytes, at);
    await nextTurn();
    signal.throwIfAborted();
  }
}

export async function surveyPacks(input: SurveyInput, signal: AbortSignal): Promise<Survey> {
  const marks = new ChunkMarks();
  const users = new Map([["", SHARED]]);
  const unreadable: Survey["unreadable"][number][] = [];
  for (const root of input.roots) {
    const user = users.get(root.owner) ?? FIRST_USER + users.size;
    users.set(root.owner, user);
    try {
      marks.mark(readRoot(root), user);
    } catch (error) {
      if (root.isOptional !== true) unreadable.push({ path: root.path, reason: errorText(error) });
    }
    await nextTurn();
    signal.throwIfAborted();
  }
  const pins = new ChunkMarks();
  for (const hashes of input.pinned) pins.mark(hashes, SHARED);
  const isUsed = (bytes: Buffer, at = 0) =>
    marks.find(bytes, at) !== UNUSED || pins.find(bytes, at) !== UNUSED;

  const index = IndexFile.open(input.dir);
  try {
    const byUser = new Map<number, number>();
    const byPack = new Map<number, number>();
    await visitEntries(index, signal, (entries, at) => {
      const { pack, length } = decodeEntry(entries, at);
      if (isCachePack(pack) || !isUsed(entries, at)) return;
      const user = marks.find(entries, at);
      byUser.set(user, (byUser.get(user) ?? 0) + length);
      byPack.set(pack, (byPack.get(pack) ?? 0) + length);
    });
    const sizes = input.packs.map((pack) => ({
      pack,
      fileBytes: measurePack(input.dir, pack),
    }));
    const isWasteful = ({ pack, fileBytes }: (typeof sizes)[number]) => {
      const used = byPack.get(pack) ?? 0;
      return used === 0 || fileBytes - PACK_HEADER_BYTES - used > fileBytes * input.maxUnusedShare;
    };
    const chosen = unreadable.length > 0 ? [] : sizes.filter(isWasteful);
    const sum = (values: Iterable<number>) => [...values].reduce((all, number) => all + number, 0);
    return {
      unreadable,
      ownBytes: new Map([...users].map(([owner, user]) => [owner, byUser.get(user) ?? 0])),
      usedBytes: sum(byPack.values()),
      fileBytes: sum(sizes.map(({ fileBytes }) => fileBytes)),
      wasteful: await listChunks({ dir: input.dir, index, isUsed, signal }, chosen),
    };
  } finally {
    index?.close();
  }
}

interface Lookup {
  readonly dir: string;
  readonly index: IndexFile | undefined;
  readonly isUsed: (entry: Buffer) => boolean;
  readonly signal: AbortSignal;
}

/** Reads the index and the packs themselves, so that damage to either loses no chunk. */
async function listChunks(
  { dir, index, isUsed, signal }: Lookup,
  packs: readonly { pack: number; fileBytes: number }[],
): Promise<WastefulPack[]> {
  if (packs.length === 0) return [];
  const entriesByPack = new Map(packs.map(({ pack }) => [pack, [] as string[]]));
  // Millions of short strings take much less memory than as many buffers.
  await visitEntries(index, signal, (entries, at) => {
    const { pack } = decodeEntry(entries, at);
    entriesByPack.get(pack)?.push(entries.toString("latin1", at, at + ENTRY_BYTES));
  });
  const join = (entries: Iterable<Buffer>) => new Uint8Array(Buffer.concat([...entries]));
  const found: WastefulPack[] = [];
  for (const { pack, fileBytes } of packs) {
    const indexed = (entriesByPack.get(pack) ?? []).map((text) => Buffer.from(text, "latin1"));
    entriesByPack.delete(pack);
    const used = new Map<string, Buffer>(
      indexed.filter((hash) => isUsed(hash)).map((hash) => [toKey(hash), hash]),
    );
    try {
      for (const entry of scanPack(dir, pack)) {
        if (!isUsed(entry)) continue;
        const known = index?.find(entry);
        const holder = known === undefined ? pack : decodeEntry(known).pack;
        if (holder === pack || isCachePack(holder)) used.set(toKey(entry), entry);
      }
    } catch {
      // Nothing is known about a pack that cannot be read, so it stays.
      continue;
    }
    found.push({ pack, fileBytes, used: join(used.values()), indexed: join(indexed) });
    await nextTurn();
    signal.throwIfAborted();
  }
  return found;
}
