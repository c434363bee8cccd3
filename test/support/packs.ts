/** Fills the packs of a chunk store, looks into them, and damages them as a disk would. */
import { createHash } from "node:crypto";
import {
  closeSync,
  existsSync,
  openSync,
  readSync,
  readdirSync,
  statSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import {
  CHUNK_SIZE_BYTES,
  chunkHash,
  listDataChunks,
  packPath,
  parsePackName,
} from "../../src/domain/index.ts";
import { decodeEntry, type ChunkLocation } from "../../src/formats/packs/entries.ts";
import { readRecordSync, recordHash, scanPack } from "../../src/formats/packs/pack-file.ts";
import { PackWriter } from "../../src/formats/packs/pack-writer.ts";
import { openArtifactStore } from "../../src/storage/index.ts";
import { createManifest, createSidecar, recordedLog, writeSparse } from "./storage.ts";

type Folder = "packs" | "cache";

/** @param dir a chunk store's folder, which is `artifacts/chunks` in a data folder */
export const listPacks = (dir: string, folder: Folder): number[] =>
  existsSync(join(dir, folder))
    ? readdirSync(join(dir, folder)).flatMap((name) => parsePackName(name) ?? [])
    : [];

export const measurePacks = (dir: string, folder: Folder = "packs"): number =>
  listPacks(dir, folder)
    .map((pack) => statSync(packPath(dir, pack), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0);

/** Lists every record, also those that the index no longer names. */
export const listStoredChunks = (
  dir: string,
  folder: Folder,
): (ChunkLocation & { name: string })[] =>
  listPacks(dir, folder)
    .flatMap((pack) => [...scanPack(dir, pack)].map((entry) => decodeEntry(entry)))
    .map((location) => ({
      ...location,
      name: recordHash(readRecordSync(dir, location)).toString("hex"),
    }));

/** Inverts the last byte of each record of the chunk. @param name its hash in hex */
export function damageChunk(dir: string, name: string): void {
  const all = [...listStoredChunks(dir, "packs"), ...listStoredChunks(dir, "cache")];
  const records = all.filter((one) => one.name === name);
  if (records.length === 0) throw new Error(`${dir} has no chunk ${name}`);
  for (const { pack, offset, length } of records) {
    const fd = openSync(packPath(dir, pack), "r+");
    const byte = Buffer.alloc(1);
    readSync(fd, byte, 0, 1, offset + length - 1);
    writeSync(fd, Buffer.of(~byte.readUInt8() & 0xff), 0, 1, offset + length - 1);
    closeSync(fd);
  }
}

export type PackingStore = Awaited<ReturnType<typeof openArtifactStore>>;

export const openPackingStore = (root: string): Promise<PackingStore> =>
  openArtifactStore({
    dir: join(root, "artifacts"),
    workDir: join(root, "work"),
    log: recordedLog(),
    readManifest,
  });

/** Puts the chunks of `bytes` with a writer, as a conversion does. */
export function putChunks(writer: PackWriter, bytes: Uint8Array): void {
  const manifest = createManifest(bytes);
  for (const index of listDataChunks(manifest)) {
    const start = index * CHUNK_SIZE_BYTES;
    writer.put(chunkHash(manifest, index), bytes.subarray(start, start + CHUNK_SIZE_BYTES));
  }
}

export async function publishPacked({ packed }: PackingStore, id: string, bytes: Uint8Array) {
  const session = packed.begin();
  const writer = new PackWriter(session.ticket);
  try {
    putChunks(writer, bytes);
    await session.add(writer.takeEntries());
    const manifest = createManifest(bytes);
    const sidecar = createSidecar(id, manifest);
    await packed.publish(manifest, sidecar);
    return sidecar.artifact;
  } finally {
    writer.close();
    session.close();
  }
}

export async function publishWhole(store: PackingStore, id: string, bytes: Uint8Array) {
  const path = store.scratchPath(id);
  await writeSparse(path, bytes);
  const manifest = createManifest(bytes);
  const sidecar = createSidecar(id, manifest);
  await store.publish(path, manifest, sidecar);
  return sidecar.artifact;
}

export const readArtifact = async (store: PackingStore, id: string): Promise<Buffer> =>
  buffer(await store.read(id));

/** Chunks that do not compress, and that are equal for equal numbers. 0 is a hole. */
export const numberedChunks = (numbers: readonly number[]): Buffer =>
  Buffer.concat(
    numbers.map((number) =>
      number === 0
        ? Buffer.alloc(CHUNK_SIZE_BYTES)
        : createHash("shake128", { outputLength: CHUNK_SIZE_BYTES }).update(`${number}`).digest(),
    ),
  );
