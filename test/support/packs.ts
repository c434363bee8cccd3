/** Looks into the packs of a chunk store, and damages them as a disk would. */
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
import { packPath, parsePackName } from "../../src/domain/index.ts";
import { decodeEntry, type ChunkLocation } from "../../src/formats/packs/entries.ts";
import { readRecordSync, recordHash, scanPack } from "../../src/formats/packs/pack-file.ts";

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
