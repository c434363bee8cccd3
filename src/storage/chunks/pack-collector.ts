/**
 * Frees the space of chunks that no manifest names. It counts no references, which a crash could
 * falsify: each collection reads the manifests again. A pack that is only partly unused is copied
 * first, so the collector begins with the packs that need the least space for that.
 */
import { stat, statfs } from "node:fs/promises";
import { AppError, isNoFile, type ChunkRoot } from "../../domain/index.ts";
import { decodeEntry, splitEntries } from "../../formats/packs/entries.ts";
import type { Survey, WastefulPack } from "../../formats/packs/survey.ts";
import { MAX_PACK_BYTES, type Collection, type PackStore } from "./pack-store.ts";

/** The share of a pack that may stay unused. To copy the rest for less is not worth the writes. */
const MAX_UNUSED_SHARE = { ordinary: 1 / 4, thorough: 1 / 64 } as const;

export interface Collected extends Pick<Survey, "ownBytes" | "usedBytes" | "fileBytes"> {
  readonly freedBytes: number;
}

export interface CollectOptions {
  readonly listRoots: () => Promise<readonly ChunkRoot[]>;
  readonly isThorough?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

const countBytes = (entries: Uint8Array): number =>
  [...splitEntries(entries)].reduce((sum, entry) => sum + decodeEntry(entry).length, 0);

/** Groups the packs so that the used chunks of a group take at most `maxBytes`. */
function* groupPacks(
  wasteful: readonly WastefulPack[],
  maxBytes: number,
): Generator<WastefulPack[]> {
  const unused = wasteful.filter(({ used }) => used.length === 0);
  if (unused.length > 0) yield unused;
  const partly = wasteful
    .filter(({ used }) => used.length > 0)
    .map((pack) => ({ one: pack, bytes: countBytes(pack.used) }))
    .sort((a, b) => a.bytes - b.bytes);
  let group: WastefulPack[] = [];
  let total = 0;
  for (const { one: pack, bytes } of partly) {
    if (group.length > 0 && total + bytes > maxBytes) {
      yield group;
      [group, total] = [[], 0];
    }
    group.push(pack);
    total += bytes;
  }
  if (group.length > 0) yield group;
}

/** @returns the bytes that became free */
async function removeGroup(
  store: PackStore,
  collection: Collection,
  group: readonly WastefulPack[],
  signal: AbortSignal | undefined,
): Promise<number> {
  const untouched = () => group.filter(({ pack }) => !collection.isTouched(pack));
  const entries = Buffer.concat(untouched().map(({ used }) => used));
  if (entries.length > 0) {
    const session = store.begin({ isQuiet: true });
    try {
      await session.add(await store.runTask("copy", { ticket: session.ticket, entries }, signal));
    } finally {
      session.close();
    }
  }
  const removed = new Set(await store.retire(untouched()));
  const sizes = group.filter(({ pack }) => removed.has(pack)).map(({ fileBytes }) => fileBytes);
  // A pack that was in use is due again.
  if (untouched().length < group.length) store.noteChange();
  return sizes.reduce((sum, bytes) => sum + bytes, 0) - countBytes(entries);
}

/** @throws AppError artifact_corrupt while a manifest cannot be read; errors of the disk */
export function collectPacks(
  store: PackStore,
  { listRoots, isThorough = false, signal }: CollectOptions,
): Promise<Collected> {
  return store.whileCollecting(async (collection) => {
    const { packs, pinned } = collection;
    if (packs.length === 0) {
      await store.dropEmptyIndex();
      return { ownBytes: new Map(), usedBytes: 0, fileBytes: 0, freedBytes: 0 };
    }
    const maxUnusedShare = MAX_UNUSED_SHARE[isThorough ? "thorough" : "ordinary"];
    let survey: Survey;
    do {
      const input = { dir: store.dir, roots: await listRoots(), packs, pinned, maxUnusedShare };
      survey = await store.runTask("survey", input, signal);
      for (const { path, reason } of survey.unreadable) {
        // Its image was removed during the survey.
        if (await stat(path).then(() => false, isNoFile)) continue;
        const text = `no chunks are collected while the manifest ${path} cannot be read: ${reason}`;
        throw new AppError("artifact_corrupt", text);
      }
    } while (survey.unreadable.length > 0);
    // After the loss of the index, packs need entries and no copy. That touches them, so they stay.
    const unlisted = survey.wasteful.filter((pack) => pack.used.length > pack.indexed.length);
    if (unlisted.length > 0)
      await store.restoreIndex(
        unlisted.map(({ pack }) => pack),
        signal,
      );
    let freedBytes = 0;
    const { bavail, bsize } = await statfs(store.dir);
    const maxBytes = Math.min(MAX_PACK_BYTES, (bavail * bsize) / 2);
    for (const group of groupPacks(survey.wasteful, maxBytes)) {
      signal?.throwIfAborted();
      freedBytes += await removeGroup(store, collection, group, signal);
    }
    if (freedBytes > 0) await store.dropEmptyIndex();
    const { ownBytes, usedBytes, fileBytes } = survey;
    return {
      ownBytes,
      usedBytes,
      fileBytes: fileBytes - freedBytes,
      freedBytes: Math.max(0, freedBytes),
    };
  });
}
