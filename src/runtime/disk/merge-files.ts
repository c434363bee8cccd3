/**
 * Writes the combined content of a disk's files to one file. Only clusters that some file has are
 * copied: the time depends on the amount of data written, not on the size of the disk.
 */
import { open, type FileHandle } from "node:fs/promises";
import { allEnded, type ChangedRun, type FileManifest } from "../../domain/index.ts";
import { writeExactly } from "../../system/durable.ts";
import { hashChunks } from "../../system/bulk/file-manifest.ts";
import {
  ABSENT,
  FileReader,
  ZEROS,
  countTables,
  type ClusterTable,
  type DiskFile,
} from "./file-reader.ts";
import { finishLayer, isHole, type DiskIo } from "./layer-file.ts";
import { CLUSTER, L2_ENTRIES, emptyOverlay } from "./qcow2.ts";

/** Number of clusters covered by one block of 16-bit refcounts. */
const PER_BLOCK = CLUSTER / 2;
/** Offsets of the tables in an image of `emptyOverlay`, and its first free cluster. */
const AT = { refcountTable: CLUSTER, refcounts: 2 * CLUSTER, l1: 3 * CLUSTER } as const;
const FIRST_FREE = 4;
const COPIED = 1n << 63n;
const READS_AS_ZEROS = 1n;
/** Adjacent clusters are copied together, up to this many. */
const RUN_CLUSTERS = 32;

export interface MergeInput {
  /** Topmost first. */
  readonly files: readonly DiskFile[];
  readonly sizeBytes: number;
  readonly signal?: AbortSignal | undefined;
}

/** Clusters that follow each other both in the disk and in a file. */
interface Run {
  readonly entry: number;
  /** Absent for zeros. */
  readonly reader: FileReader | undefined;
  readonly place: number;
  count: number;
}

type Tables = readonly (ClusterTable | undefined)[];

export const readTables = (readers: readonly FileReader[], index: number): Promise<Tables> =>
  allEnded(readers.map((reader) => reader.readTable(index)));

/** Returns the position of the first table that has the entry, or -1. */
export const findTopmost = (tables: Tables, entry: number): number =>
  tables.findIndex((table) => table !== undefined && table[entry] !== ABSENT);

/** @param select says whether to copy a cluster, by whether the readers have it */
function findRuns(
  readers: readonly FileReader[],
  tables: Tables,
  select = (_entry: number, isPresent: boolean) => isPresent,
): Run[] {
  const runs: Run[] = [];
  for (let entry = 0; entry < L2_ENTRIES; entry++) {
    const position = findTopmost(tables, entry);
    if (!select(entry, position >= 0)) continue;
    const place = tables[position]?.[entry] ?? ZEROS;
    const reader = place === ZEROS ? undefined : readers[position];
    const last = runs.at(-1);
    const follows =
      last !== undefined &&
      last.reader === reader &&
      last.count < RUN_CLUSTERS &&
      last.entry + last.count === entry &&
      (reader === undefined || last.place + last.count === place);
    if (follows) last.count++;
    else runs.push({ entry, reader, place, count: 1 });
  }
  return runs;
}

class LayerWriter {
  readonly #io: DiskIo;
  readonly #file: FileHandle;
  /** The first clusters, which are written last. */
  readonly #head: Buffer;
  readonly #hashes: Uint8Array[] = [];
  #next = FIRST_FREE;

  constructor(io: DiskIo, file: FileHandle, sizeBytes: number) {
    this.#io = io;
    this.#file = file;
    this.#head = Buffer.concat([emptyOverlay(sizeBytes)], FIRST_FREE * CLUSTER);
  }

  /** @returns the offset of the clusters */
  async #append(bytes: Buffer, hashes?: Uint8Array): Promise<bigint> {
    const offset = this.#next * CLUSTER;
    const count = bytes.length / CLUSTER;
    this.#next += count;
    hashes ??= await this.#io.hashChunks(bytes, CLUSTER);
    this.#hashes.push(hashes);
    // The holes of a trimmed layer stay holes.
    for (let start = 0, end = 0; start < count; start = ++end) {
      while (end < count && !isHole(hashes, end)) end++;
      const data = bytes.subarray(start * CLUSTER, end * CLUSTER);
      await writeExactly(this.#file, data, offset + start * CLUSTER);
    }
    return BigInt(offset);
  }

  async addTable(
    index: number,
    runs: readonly Run[],
    signal: AbortSignal | undefined,
  ): Promise<void> {
    if (runs.length === 0) return;
    const table = Buffer.alloc(CLUSTER);
    for (const { entry, reader, place, count } of runs) {
      signal?.throwIfAborted();
      const data = await reader?.readHashed(place, count);
      const offset =
        data?.hashes.some((byte) => byte !== 0) === true
          ? await this.#append(data.bytes, data.hashes)
          : undefined;
      for (let at = 0; at < count; at++) {
        const value =
          offset === undefined ? READS_AS_ZEROS : (offset + BigInt(at * CLUSTER)) | COPIED;
        table.writeBigUInt64BE(value, (entry + at) * 8);
      }
    }
    this.#head.writeBigUInt64BE((await this.#append(table)) | COPIED, AT.l1 + index * 8);
  }

  /** Writes the refcounts: each cluster is used once. Blocks beyond the first lie at the end. */
  async finish(salt: string): Promise<FileManifest> {
    const blocks = Math.ceil((this.#next - 1) / (PER_BLOCK - 1));
    const clusters = this.#next + blocks - 1;
    for (let block = 0; block < blocks; block++) {
      const used = Math.min(PER_BLOCK, clusters - block * PER_BLOCK);
      const counts = Buffer.alloc(CLUSTER).fill(Uint8Array.of(0, 1), 0, 2 * used);
      if (block === 0) counts.copy(this.#head, AT.refcounts);
      else this.#head.writeBigUInt64BE(await this.#append(counts), AT.refcountTable + block * 8);
    }
    await writeExactly(this.#file, this.#head, 0);
    const hashes = Buffer.concat([await hashChunks(this.#head, CLUSTER), ...this.#hashes]);
    return finishLayer(this.#io, this.#file, hashes, salt);
  }
}

export interface LayerInput extends MergeInput {
  readonly salt: string;
  /** The result gets only the clusters that these files hide, or only those that they do not. */
  readonly mask?: { readonly files: readonly DiskFile[]; readonly keeps: "hidden" | "visible" };
}

/**
 * Writes and flushes a sealed layer. After a failure the caller removes it.
 * @param to must not exist
 * @throws DamagedFile, errors of the disk, or the signal's reason
 */
export function mergeToLayer(
  io: DiskIo,
  { files, sizeBytes, salt, mask, signal }: LayerInput,
  to: string,
): Promise<FileManifest> {
  return FileReader.withAll(io, [...files, ...(mask?.files ?? [])], sizeBytes, async (readers) => {
    const file = await open(to, "wx", 0o600);
    try {
      const writer = new LayerWriter(io, file, sizeBytes);
      for (let index = 0; index < countTables(sizeBytes); index++) {
        signal?.throwIfAborted();
        const tables = await readTables(readers, index);
        if (tables.every((table) => table === undefined)) continue;
        const above = tables.slice(files.length);
        const select = (entry: number, isPresent: boolean): boolean => {
          const isHidden = findTopmost(above, entry) >= 0;
          return mask?.keeps === "hidden" ? isHidden : isPresent && !isHidden;
        };
        await writer.addTable(
          index,
          findRuns(readers, tables.slice(0, files.length), select),
          signal,
        );
      }
      return await writer.finish(salt);
    } finally {
      await file.close();
    }
  });
}

/**
 * Copies the clusters that the files contain into a raw file, and flushes it.
 * @param mode `over` for a copy of what lies below the files; `new` creates a sparse file
 * @throws DamagedFile, errors of the disk, or the signal's reason
 */
export function mergeToRaw(
  io: DiskIo,
  { files, sizeBytes, signal }: MergeInput,
  to: string,
  mode: "over" | "new",
): Promise<void> {
  return FileReader.withAll(io, files, sizeBytes, async (readers) => {
    const file = await open(to, mode === "new" ? "wx" : "r+", 0o600);
    try {
      if (mode === "new") await file.truncate(sizeBytes);
      for (let index = 0; index < countTables(sizeBytes); index++) {
        const tables = await readTables(readers, index);
        if (tables.every((table) => table === undefined)) continue;
        for (const { entry, reader, place, count } of findRuns(readers, tables)) {
          signal?.throwIfAborted();
          if (reader === undefined && mode === "new") continue;
          const bytes = (await reader?.read(place, count)) ?? Buffer.alloc(count * CLUSTER);
          const start = (index * L2_ENTRIES + entry) * CLUSTER;
          await writeExactly(file, bytes.subarray(0, sizeBytes - start), start);
        }
      }
      await file.sync();
    } finally {
      await file.close();
    }
  });
}

/** Lists where the files have their clusters, without reading these. @throws DamagedFile */
export function listChangedRuns(
  io: DiskIo,
  { files, sizeBytes, signal }: MergeInput,
): Promise<ChangedRun[]> {
  return FileReader.withAll(io, files, sizeBytes, async (readers) => {
    const runs: ChangedRun[] = [];
    for (let index = 0; index < countTables(sizeBytes); index++) {
      signal?.throwIfAborted();
      const tables = await readTables(readers, index);
      if (tables.every((table) => table === undefined)) continue;
      for (const { entry, reader, place, count } of findRuns(readers, tables)) {
        const from = reader && {
          path: reader.path,
          offset: place * CLUSTER,
          hashes: await reader.readRecordedHashes(place, count),
        };
        runs.push({ index: index * L2_ENTRIES + entry, count, ...(from && { from }) });
      }
    }
    return runs;
  });
}

/** Reads the beginning of a disk that has nothing below its files. @throws DamagedFile */
export async function readFirstCluster(
  io: DiskIo,
  { files, sizeBytes }: MergeInput,
): Promise<Buffer> {
  for (const file of files) {
    const found = await FileReader.withOne(io, file, sizeBytes, async (reader) => {
      const place = file.kind === "raw" ? 0 : ((await reader.readTable(0))?.[0] ?? ABSENT);
      if (place === ABSENT) return undefined;
      return place === ZEROS ? Buffer.alloc(CLUSTER) : reader.read(place);
    });
    if (found !== undefined) return found;
  }
  return Buffer.alloc(CLUSTER);
}
