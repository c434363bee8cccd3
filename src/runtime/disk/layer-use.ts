/** Finds out which clusters of a disk's files are still visible. Reads none of their data. */
import { stat } from "node:fs/promises";
import { CHUNK_HASH_BYTES, type ContentStore } from "../../domain/index.ts";
import { ABSENT, FileReader, countTables } from "./file-reader.ts";
import { isHole, type DiskIo } from "./layer-file.ts";
import { findTopmost, readTables, type MergeInput } from "./merge-files.ts";
import { CLUSTER } from "./qcow2.ts";

/** Less hidden data is never freed, so it need not be measured exactly. */
export const LEAST_FREED_BYTES = 1_048_576;

export interface LayerUse {
  /** The visible data, and the hidden data that still takes space. */
  readonly dataBytes: number;
  /** What no file above has replaced or discarded. */
  readonly visibleBytes: number;
  readonly isShared: boolean;
}

/** The places of a file's clusters. */
interface Places {
  readonly visible: number[];
  readonly hidden: number[];
}

interface UseOptions {
  /** Otherwise only an overlay's discards hide: what its guest has replaced, it may replace again. */
  readonly countsOverwrites?: boolean;
  /** Counts trimmed clusters as hidden data, because their holes may still take space. */
  readonly countsHoles?: boolean;
}

/** @param readers those of the files */
export async function listPlaces(
  readers: readonly FileReader[],
  { files, sizeBytes }: MergeInput,
  { countsOverwrites = false }: UseOptions = {},
): Promise<Places[]> {
  const all = readers.map((): Places => ({ visible: [], hidden: [] }));
  for (let index = 0; index < countTables(sizeBytes); index++) {
    const tables = (await readTables(readers, index)).map((table, at) =>
      files[at]?.kind === "overlay" && !countsOverwrites
        ? table?.map((place) => Math.min(place, ABSENT))
        : table,
    );
    for (const [position, { visible, hidden }] of all.entries()) {
      tables[position]?.forEach((place, entry) => {
        if (place >= 0) (findTopmost(tables, entry) === position ? visible : hidden).push(place);
      });
    }
  }
  return all;
}

/**
 * The tables of a trimmed layer still name its holes. A hole has the hash of zeros, as do the zeros
 * that a guest has written, so only the space that the file takes tells them apart.
 */
async function measureHidden(reader: FileReader, { hidden }: Places, fileBytes: number) {
  const isSmall = hidden.length * CLUSTER < LEAST_FREED_BYTES;
  const hashes = isSmall ? undefined : await reader.readRecordedHashes();
  if (hashes === undefined) return hidden.length * CLUSTER;
  let zeroBytes = fileBytes - hashes.length;
  for (let place = 0; place * CHUNK_HASH_BYTES < hashes.length; place++)
    if (!isHole(hashes, place)) zeroBytes -= CLUSTER;
  const zeros = hidden.filter((place) => isHole(hashes, place)).length;
  return (hidden.length - zeros) * CLUSTER + Math.min(zeros * CLUSTER, Math.max(0, zeroBytes));
}

/** @throws DamagedFile */
export function measureUse(
  io: DiskIo & { readonly content: Pick<ContentStore, "countUses"> },
  input: MergeInput,
  options?: UseOptions,
): Promise<LayerUse[]> {
  return FileReader.withAll(io, input.files, input.sizeBytes, async (readers) => {
    const uses: LayerUse[] = [];
    for (const [at, places] of (await listPlaces(readers, input, options)).entries()) {
      const reader = readers[at] as FileReader;
      const file = await stat(reader.path);
      const visibleBytes = places.visible.length * CLUSTER;
      const hiddenBytes = options?.countsHoles
        ? places.hidden.length * CLUSTER
        : await measureHidden(reader, places, file.blocks * 512);
      uses.push({
        dataBytes: visibleBytes + hiddenBytes,
        visibleBytes,
        isShared: io.content.countUses(file) > 1,
      });
    }
    return uses;
  });
}
