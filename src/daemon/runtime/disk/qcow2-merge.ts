/**
 * Merges stacked qcow2 overlays into one (QEMU docs/interop/qcow2.txt, version 3), so that a saved
 * disk does not depend on files of the sandbox. Only clusters present in some layer are copied: the
 * time depends on the amount of data written, not on the size of the disk.
 */
import { open, type FileHandle } from "node:fs/promises";
import { DamagedFile, readingFile } from "../../../domain/index.ts";
import { writeExactly } from "../../../storage/durable.ts";
import { CLUSTER, emptyOverlay, L2_BYTES } from "./qcow2.ts";

const L2_ENTRIES = CLUSTER / 8;
/** Number of clusters covered by one block of 16-bit refcounts. */
const PER_BLOCK = CLUSTER / 2;
/** Offsets of the tables in an image of `emptyOverlay`, and its first free cluster. */
const AT = { refcountTable: CLUSTER, refcounts: 2 * CLUSTER, l1: 3 * CLUSTER } as const;
const FIRST_FREE = 4;
const COPIED = 1n << 63n;
const COMPRESSED = 1n << 62n;
const ZEROS = 1n;
const OFFSET = 0x00ff_ffff_ffff_fe00n;
/** Adjacent clusters are copied together, up to this many. */
const RUN_CLUSTERS = 32;

interface Layer {
  readonly file: FileHandle;
  readonly l1: Buffer;
  readonly sizeBytes: number;
}

/**
 * Checks the header of an overlay from elsewhere. QEMU follows features that this program never
 * uses, such as an external data file, which could be any file of the host.
 * @throws Error when the overlay is in an unsupported format or has another size
 */
export async function assertOverlay(overlay: string, sizeBytes: number): Promise<void> {
  await (await openLayer(overlay, sizeBytes)).file.close();
}

/**
 * Like `assertOverlay`, and refuses a file that is cut short: lost clusters would read as zeros.
 * @throws DamagedFile
 */
export async function assertWholeOverlay(overlay: string, sizeBytes: number): Promise<void> {
  const layer = await openLayer(overlay, sizeBytes);
  await readingFile(overlay, async () => {
    let last = findLastOffset(layer.l1);
    for (let index = 0; index < layer.l1.length / 8; index++) {
      const table = await readL2(layer, index);
      if (table !== undefined) last = Math.max(last, findLastOffset(table));
    }
    // Read last, because the file of a running VM grows.
    const { size } = await layer.file.stat();
    if (size <= Math.max(last, AT.l1)) throw new DamagedFile(overlay, "is cut short");
  }).finally(() => layer.file.close());
}

function findLastOffset(table: Buffer): number {
  let last = 0n;
  for (let at = 0; at < table.length; at += 8) {
    const entry = table.readBigUInt64BE(at);
    if ((entry & ZEROS) === 0n && (entry & OFFSET) > last) last = entry & OFFSET;
  }
  return Number(last);
}

/** The caller closes the layer's file. */
const openLayer = (path: string, sizeBytes: number): Promise<Layer> =>
  readingFile(path, async () => {
    const file = await open(path, "r");
    return readLayer(file, sizeBytes).catch(async (error: unknown) => {
      await file.close();
      throw error;
    });
  });

/**
 * Writes the combined content of `layers` to a new file.
 * @param layers topmost first; only overlays written by this program or by its QEMU are supported
 * @param to must not exist
 * @param backing backing file of the lowest layer, and of the result
 * @throws Error when a layer is in an unsupported format or has another size, or the signal's
 *   reason
 */
export async function mergeOverlays(
  layers: readonly string[],
  to: string,
  sizeBytes: number,
  backing: { path: string; format: "raw" | "qcow2" },
  options: { signal?: AbortSignal } = {},
): Promise<void> {
  const files: FileHandle[] = [];
  try {
    const opened: Layer[] = [];
    for (const path of layers) {
      const layer = await openLayer(path, sizeBytes);
      files.push(layer.file);
      opened.push(layer);
    }
    const out = await open(to, "wx", 0o640);
    files.push(out);
    const image = emptyOverlay(sizeBytes, backing);
    let next = FIRST_FREE;
    for (let index = 0; index < Math.ceil(sizeBytes / L2_BYTES); index++) {
      options.signal?.throwIfAborted();
      const tables = await Promise.all(opened.map((layer) => readL2(layer, index)));
      const table = Buffer.alloc(CLUSTER);
      const first = next;
      for (const run of findRuns(tables, table, () => next++)) {
        const bytes = await readAt(opened[run.layer]?.file, run.from, run.clusters * CLUSTER);
        await writeExactly(out, bytes, run.to * CLUSTER);
      }
      if (next === first && table.every((byte) => byte === 0)) continue;
      await writeExactly(out, table, next * CLUSTER);
      image.writeBigUInt64BE(BigInt(next++ * CLUSTER) | COPIED, AT.l1 + index * 8);
    }
    await countAll(out, image, next);
  } finally {
    for (const file of files) await file.close();
  }
}

/**
 * Copies the clusters that an overlay contains into a raw file.
 * @param to a copy of the overlay's backing file, as long as the disk
 * @throws Error when the overlay is in an unsupported format or has another size, or the signal's
 *   reason
 */
export async function applyOverlay(
  overlay: string,
  to: string,
  sizeBytes: number,
  options: { signal?: AbortSignal } = {},
): Promise<void> {
  const layer = await openLayer(overlay, sizeBytes);
  try {
    const out = await open(to, "r+");
    try {
      for (let index = 0; index < Math.ceil(sizeBytes / L2_BYTES); index++) {
        options.signal?.throwIfAborted();
        const found = await readL2(layer, index);
        if (found !== undefined) await applyTable(layer, found, index, out, sizeBytes);
      }
      await out.sync();
    } finally {
      await out.close();
    }
  } finally {
    await layer.file.close();
  }
}

/**
 * Saves the clusters of `below` that `overlay` hides to a new overlay. Stacked on the merged result
 * of the two, the new overlay shows the earlier content of `below`.
 * @param below a raw file as long as the disk
 * @param to must not exist
 * @throws Error when the overlay is in an unsupported format or has another size, or the signal's
 *   reason
 */
export async function keepBelow(
  overlay: string,
  below: string,
  to: string,
  sizeBytes: number,
  backing: { path: string; format: "raw" | "qcow2" },
  options: { signal?: AbortSignal } = {},
): Promise<void> {
  const files: FileHandle[] = [];
  const opened = async (path: string, flags: string): Promise<FileHandle> => {
    const file = await open(path, flags, 0o640);
    files.push(file);
    return file;
  };
  try {
    const layer = await readLayer(await opened(overlay, "r"), sizeBytes);
    const base = await opened(below, "r");
    const out = await opened(to, "wx");
    const image = emptyOverlay(sizeBytes, backing);
    let next = FIRST_FREE;
    for (let index = 0; index < Math.ceil(sizeBytes / L2_BYTES); index++) {
      options.signal?.throwIfAborted();
      const found = await readL2(layer, index);
      if (found === undefined) continue;
      const table = Buffer.alloc(CLUSTER);
      for (let entry = 0; entry < L2_ENTRIES; entry++) {
        if (topmost([found], entry) === undefined) continue;
        const bytes = await readAt(base, (index * L2_ENTRIES + entry) * CLUSTER, CLUSTER);
        await writeExactly(out, bytes, next * CLUSTER);
        table.writeBigUInt64BE(BigInt(next++ * CLUSTER) | COPIED, entry * 8);
      }
      await writeExactly(out, table, next * CLUSTER);
      image.writeBigUInt64BE(BigInt(next++ * CLUSTER) | COPIED, AT.l1 + index * 8);
    }
    await countAll(out, image, next);
    await out.sync();
  } finally {
    for (const file of files) await file.close();
  }
}

async function applyTable(
  layer: Layer,
  found: Buffer,
  index: number,
  out: FileHandle,
  sizeBytes: number,
): Promise<void> {
  const table = Buffer.alloc(CLUSTER);
  const first = index * L2_ENTRIES;
  const write = async (cluster: number, bytes: Buffer): Promise<void> => {
    const from = cluster * CLUSTER;
    await writeExactly(out, bytes.subarray(0, sizeBytes - from), from);
  };
  for (const run of findRuns([found], table, (entry) => first + entry)) {
    await write(run.to, await readAt(layer.file, run.from, run.clusters * CLUSTER));
  }
  for (let entry = 0; entry < L2_ENTRIES; entry++) {
    const isZeros = table.readBigUInt64BE(entry * 8) === ZEROS;
    if (isZeros) await write(first + entry, Buffer.alloc(CLUSTER));
  }
}

async function readAt(
  file: FileHandle | undefined,
  position: number,
  length: number,
): Promise<Buffer> {
  if (!Number.isSafeInteger(position + length)) throw new Error("a layer has an invalid offset");
  const bytes = Buffer.alloc(length);
  // A file may end within its last cluster; the rest reads as zeros.
  await file?.read(bytes, 0, length, position);
  return bytes;
}

async function readLayer(file: FileHandle, sizeBytes: number): Promise<Layer> {
  const header = await readAt(file, 0, 104);
  const isOurs =
    header.toString("latin1", 0, 4) === "QFI\xfb" &&
    header.readUInt32BE(4) === 3 &&
    2 ** header.readUInt32BE(20) === CLUSTER &&
    header.readUInt32BE(32) === 0 &&
    header.readBigUInt64BE(72) === 0n;
  if (!isOurs) throw new Error("a layer is not an overlay that can be merged");
  if (header.readBigUInt64BE(24) !== BigInt(sizeBytes)) {
    throw new Error("a layer has another size");
  }
  const l1Bytes = header.readUInt32BE(36) * 8;
  if (l1Bytes > CLUSTER) throw new Error("a layer has too many tables");
  return { file, sizeBytes, l1: await readAt(file, Number(header.readBigUInt64BE(40)), l1Bytes) };
}

/** Reads one second-level table. Undefined when the layer has none at that index. */
async function readL2({ file, l1, sizeBytes }: Layer, index: number): Promise<Buffer | undefined> {
  const entry = index * 8 < l1.length ? l1.readBigUInt64BE(index * 8) : 0n;
  const offset = Number(entry & OFFSET);
  if (offset === 0) return undefined;
  const table = await readAt(file, offset, CLUSTER);
  const entries = Math.ceil((sizeBytes - index * L2_BYTES) / CLUSTER);
  if (table.subarray(entries * 8).some((byte) => byte !== 0)) {
    throw new Error("a layer has clusters beyond the end of the disk");
  }
  return table;
}

interface Run {
  readonly layer: number;
  /** `from` is a byte offset in the layer, `to` a cluster number in the result. */
  readonly from: number;
  readonly to: number;
  clusters: number;
}

/**
 * Lists the clusters to copy, and fills the result's table. `allot` returns the target cluster of
 * an entry.
 */
function findRuns(
  tables: readonly (Buffer | undefined)[],
  table: Buffer,
  allot: (entry: number) => number,
): Run[] {
  const runs: Run[] = [];
  for (let entry = 0; entry < L2_ENTRIES; entry++) {
    const found = topmost(tables, entry);
    if (found === undefined) continue;
    if (found === "zeros") {
      table.writeBigUInt64BE(ZEROS, entry * 8);
      continue;
    }
    const to = allot(entry);
    table.writeBigUInt64BE(BigInt(to * CLUSTER) | COPIED, entry * 8);
    const last = runs.at(-1);
    const follows =
      last?.layer === found.layer &&
      last.clusters < RUN_CLUSTERS &&
      last.from + last.clusters * CLUSTER === found.from &&
      last.to + last.clusters === to;
    if (follows) last.clusters++;
    else runs.push({ ...found, to, clusters: 1 });
  }
  return runs;
}

function topmost(tables: readonly (Buffer | undefined)[], entry: number) {
  for (const [layer, table] of tables.entries()) {
    const value = table?.readBigUInt64BE(entry * 8) ?? 0n;
    if ((value & COMPRESSED) !== 0n) throw new Error("a layer has compressed clusters");
    if ((value & ZEROS) !== 0n) return "zeros";
    const from = Number(value & OFFSET);
    if (from !== 0) return { layer, from };
  }
  return undefined;
}

/**
 * Writes the refcounts: each cluster is used once. Refcount blocks beyond the first lie at the end.
 */
async function countAll(out: FileHandle, image: Buffer, used: number): Promise<void> {
  let blocks = 1;
  while (used + blocks - 1 > blocks * PER_BLOCK) blocks++;
  const clusters = used + blocks - 1;
  const counts = (from: number): Buffer => {
    const block = Buffer.alloc(CLUSTER);
    for (let i = 0; i < Math.min(PER_BLOCK, clusters - from); i++) block.writeUInt16BE(1, i * 2);
    return block;
  };
  counts(0).copy(image, AT.refcounts);
  for (let block = 1; block < blocks; block++) {
    const cluster = used + block - 1;
    image.writeBigUInt64BE(BigInt(cluster * CLUSTER), AT.refcountTable + block * 8);
    await writeExactly(out, counts(block * PER_BLOCK), cluster * CLUSTER);
  }
  await writeExactly(out, image, 0);
  await out.truncate(clusters * CLUSTER);
}
