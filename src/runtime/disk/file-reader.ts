/** Reads the clusters of a disk's files (QEMU docs/interop/qcow2.txt, version 3). */
import { open, type FileHandle } from "node:fs/promises";
import { DamagedFile, readingFile, type Extent } from "../../domain/index.ts";
import { DamagedLayer, countLayerChunks, readAt, readHashes, type DiskIo } from "./layer-file.ts";
import { CLUSTER, L2_BYTES, L2_ENTRIES } from "./qcow2.ts";

export interface DiskFile {
  readonly path: string;
  /**
   * A VM writes to an `overlay`, which is then sealed into a `layer`. The flat files `qcow2` and
   * `raw` are new or imported images. Others may share those, so they become layers only by a
   * copy.
   */
  readonly kind: "overlay" | "layer" | "qcow2" | "raw";
}

/** For each of `L2_ENTRIES` clusters of the disk: its place in the file, or one of these values. */
export type ClusterTable = Int32Array;
export const ABSENT = -1;
export const ZEROS = -2;

const COMPRESSED = 0x4000_0000;

export const emptyTable = (): ClusterTable => new Int32Array(L2_ENTRIES).fill(ABSENT);
export const countTables = (sizeBytes: number): number => Math.ceil(sizeBytes / L2_BYTES);

/** All methods throw `DamagedFile`. */
export class FileReader {
  readonly path: string;
  /** The size of the disk when the file was written. A volume may have grown since. */
  sizeBytes = 0;
  readonly #io: DiskIo;
  readonly #file: FileHandle;
  /** The places of the second-level tables. */
  #tables: number[] = [];
  #firstTable = ABSENT;
  /** Present for a raw file. */
  #extents: (() => Promise<readonly Extent[]>) | undefined;
  /** Present for a layer. */
  #chunks: number | undefined;

  private constructor(io: DiskIo, path: string, file: FileHandle) {
    this.#io = io;
    this.path = path;
    this.#file = file;
  }

  /** Opens the files of a disk with that size for the work. */
  static async withAll<T>(
    io: DiskIo,
    files: readonly DiskFile[],
    sizeBytes: number,
    work: (readers: readonly FileReader[]) => T | Promise<T>,
  ): Promise<T> {
    const readers: FileReader[] = [];
    try {
      for (const { path, kind } of files) {
        await readingFile(path, async () => {
          const reader = new FileReader(io, path, await open(path, "r"));
          readers.push(reader);
          await (kind === "raw" ? reader.#openRaw() : reader.#openImage(kind === "layer"));
          if (reader.sizeBytes > sizeBytes) throw new Error("it is larger than its disk");
        });
      }
      return await work(readers);
    } finally {
      await Promise.all(readers.map((reader) => reader.#file.close()));
    }
  }

  static withOne<T>(
    io: DiskIo,
    file: DiskFile,
    sizeBytes: number,
    work: (reader: FileReader) => T | Promise<T>,
  ): Promise<T> {
    return FileReader.withAll(io, [file], sizeBytes, ([reader]) => work(reader as FileReader));
  }

  async #openRaw(): Promise<void> {
    this.sizeBytes = (await this.#file.stat()).size;
    let listed: Promise<readonly Extent[]> | undefined;
    const whole = [{ start: 0, end: this.sizeBytes }];
    this.#extents = () => (listed ??= this.#io.listExtents(this.path).catch(() => whole));
  }

  /** Refuses the features that QEMU would follow, such as a data file anywhere on the host. */
  async #openImage(isLayer: boolean): Promise<void> {
    if (isLayer) {
      this.#chunks = await countLayerChunks(this.#file);
      if (this.#chunks === undefined) throw new DamagedLayer(this.path, "is cut short or damaged");
    }
    const header = await this.read(0);
    const isOurs =
      header.toString("latin1", 0, 4) === "QFI\xfb" &&
      header.readUInt32BE(4) === 3 &&
      2 ** header.readUInt32BE(20) === CLUSTER &&
      header.readUInt32BE(32) === 0 &&
      header.readBigUInt64BE(72) === 0n;
    if (!isOurs) throw new Error("it is not an overlay of this program");
    this.sizeBytes = Number(header.readBigUInt64BE(24));
    const length = header.readUInt32BE(36);
    if (length > L2_ENTRIES) throw new Error("it has too many tables");
    const place = this.#parsePlace(header, 40);
    if (place < 0 || (await this.#file.stat()).size <= place * CLUSTER)
      throw new DamagedFile(this.path, "is cut short");
    this.#firstTable = place;
    const first = await this.read(place);
    this.#tables = Array.from({ length }, (_, index) => this.#parsePlace(first, index * 8));
  }

  /** Most clusters that a file for this disk can need. Bounds the work for a forged file. */
  get maxClusters(): number {
    return Math.min(2 ** 30, 2 * Math.ceil(this.sizeBytes / CLUSTER) + 1_024);
  }

  #parsePlace(table: Buffer, at: number): number {
    const high = table.readUInt32BE(at);
    const low = table.readUInt32BE(at + 4);
    if ((high & COMPRESSED) !== 0) throw new Error("it has compressed clusters");
    if ((low & 1) !== 0) return ZEROS;
    const place = ((high & 0xff_ffff) * 2 ** 32 + low) / CLUSTER;
    if (!Number.isInteger(place) || place >= this.maxClusters)
      throw new Error("it has an invalid offset");
    return place === 0 ? ABSENT : place;
  }

  /** Undefined when the file has no cluster in that part of the disk. */
  readTable(index: number): Promise<ClusterTable | undefined> {
    return readingFile(this.path, async () => {
      if (this.#extents !== undefined) return toRawTable(await this.#extents(), index);
      const place = this.#tables[index] ?? ABSENT;
      if (place < 0) return undefined;
      const bytes = await this.read(place);
      const table = emptyTable().map((_, entry) => this.#parsePlace(bytes, entry * 8));
      const entries = Math.max(0, Math.ceil(this.sizeBytes / CLUSTER) - index * L2_ENTRIES);
      if (table.subarray(entries).some((entry) => entry !== ABSENT))
        throw new Error("it has clusters beyond the end of the disk");
      return table;
    });
  }

  /** Lists the places of the header, and of the tables that lead to the clusters. */
  listTablePlaces = (): number[] =>
    [0, this.#firstTable, ...this.#tables].filter((place) => place >= 0);

  /** Returns the place of the last table or cluster, or `ABSENT` if nothing was written. */
  async findLastPlace(): Promise<number> {
    let last = Math.max(ABSENT, ...this.#tables);
    for (const index of this.#tables.keys()) {
      for (const place of (await this.readTable(index)) ?? []) last = Math.max(last, place);
    }
    return last;
  }

  /** Refuses a file that is cut short, because its lost clusters would read as zeros. */
  async assertWhole(): Promise<void> {
    const last = await this.findLastPlace();
    // Read last, because the file of a running VM grows.
    if ((await this.#file.stat()).size <= last * CLUSTER)
      throw new DamagedFile(this.path, "is cut short");
  }

  /** Reads adjacent clusters, and verifies those of a layer. */
  async read(place: number, count = 1): Promise<Buffer> {
    return this.#chunks === undefined
      ? this.#read(place, count)
      : (await this.readHashed(place, count)).bytes;
  }

  async readHashed(place: number, count: number): Promise<{ bytes: Buffer; hashes: Uint8Array }> {
    const bytes = await this.#read(place, count);
    const hashes = await this.#io.hashChunks(bytes, CLUSTER);
    const recorded = await this.readRecordedHashes(place, count);
    if (recorded?.equals(hashes) === false) throw new DamagedLayer(this.path);
    return { bytes, hashes };
  }

  /** Without arguments, those of all chunks. Undefined unless the file is a layer. */
  async readRecordedHashes(place = 0, count?: number): Promise<Buffer | undefined> {
    if (this.#chunks === undefined) return undefined;
    return readHashes(this.#file, this.#chunks, place, count ?? this.#chunks);
  }

  #read = (place: number, count: number): Promise<Buffer> =>
    readingFile(this.path, () => readAt(this.#file, place * CLUSTER, count * CLUSTER));
}

function toRawTable(extents: readonly Extent[], index: number): ClusterTable | undefined {
  const first = index * L2_ENTRIES;
  let table: ClusterTable | undefined;
  for (const { start, end } of extents) {
    const until = Math.min(Math.ceil(end / CLUSTER), first + L2_ENTRIES);
    for (let place = Math.max(first, Math.floor(start / CLUSTER)); place < until; place++) {
      (table ??= emptyTable())[place - first] = place;
    }
  }
  return table;
}
