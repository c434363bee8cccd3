/** Stores the chunks that a guest has written over an image, and derives the new manifest. */
import { hash } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { CHUNK_HASH_BYTES, CHUNK_SIZE_BYTES } from "../../domain/core.ts";
import type { ChangedRun, CompactManifest, PackTicket } from "../../domain/index.ts";
import {
  HASHES_PER_PAGE,
  PAGE_BYTES,
  computeCompactDigest,
  findHash,
  joinPages,
  listPages,
} from "./compact-manifest.ts";
import { PackWriter } from "./pack-writer.ts";

const ZEROS = Buffer.alloc(CHUNK_SIZE_BYTES);
const HOLE = Buffer.alloc(CHUNK_HASH_BYTES);

interface Changes {
  readonly ticket: PackTicket;
  readonly parent: CompactManifest;
  readonly runs: readonly ChangedRun[];
}

export interface AppliedChanges {
  readonly digest: string;
  readonly manifest: CompactManifest;
  readonly entries: Uint8Array;
  /** The indexes of the chunks that differ from the parent's, new holes included. */
  readonly changed: number[];
  /** The size of those that are no holes. */
  readonly changedBytes: number;
}

const toHash = (chunk: Buffer): Buffer =>
  chunk.equals(ZEROS.subarray(0, chunk.length)) ? HOLE : hash("sha256", chunk, "buffer");

/** Reads none of the parent's chunks. @returns the path of a file that differs from its hashes */
export async function applyChanges(
  { ticket, parent, runs }: Changes,
  signal: AbortSignal,
): Promise<AppliedChanges | { readonly damagedPath: string }> {
  const pages = listPages(parent).map((page) => page?.slice());
  const writer = new PackWriter(ticket);
  const changed: number[] = [];
  let changedBytes = 0;
  try {
    for (const { index: first, count, from } of runs) {
      await nextTurn();
      signal.throwIfAborted();
      const bytes = from && readClusters(from.path, from.offset, count);
      for (let at = 0; at < count; at++) {
        const index = first + at;
        const cluster = bytes?.subarray(at * ZEROS.length, (at + 1) * ZEROS.length) ?? ZEROS;
        const whole = toHash(cluster);
        if (from?.hashes !== undefined && !isAt(from.hashes, at, whole)) {
          return { damagedPath: from.path };
        }
        // The disk may end within its last cluster.
        const chunk = cluster.subarray(0, parent.sizeBytes - index * CHUNK_SIZE_BYTES);
        const sum = chunk.length === cluster.length ? whole : toHash(chunk);
        if (sum.equals(findHash(parent, index) ?? HOLE)) continue;
        const page = (pages[Math.floor(index / HASHES_PER_PAGE)] ??= new Uint8Array(PAGE_BYTES));
        page.set(sum, (index % HASHES_PER_PAGE) * CHUNK_HASH_BYTES);
        changed.push(index);
        if (sum === HOLE) continue;
        writer.put(sum, chunk);
        changedBytes += chunk.length;
      }
    }
    const manifest = joinPages(parent.sizeBytes, pages);
    const digest = computeCompactDigest(manifest);
    return { manifest, digest, entries: writer.takeEntries(), changed, changedBytes };
  } finally {
    writer.close();
  }
}

const isAt = (hashes: Uint8Array, index: number, sum: Buffer): boolean =>
  sum.compare(hashes, index * CHUNK_HASH_BYTES, (index + 1) * CHUNK_HASH_BYTES) === 0;

/** Reads zeros beyond the end of the file: an overlay may end within its last cluster. */
function readClusters(path: string, offset: number, count: number): Buffer {
  const bytes = Buffer.alloc(count * CHUNK_SIZE_BYTES);
  const fd = openSync(path, "r");
  try {
    for (let done = 0, read = 1; done < bytes.length && read > 0; done += read) {
      read = readSync(fd, bytes, done, bytes.length - done, offset + done);
    }
    return bytes;
  } finally {
    closeSync(fd);
  }
}
