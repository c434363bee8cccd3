/** Decides which layers of a disk are worth merging. */
import { stat } from "node:fs/promises";
import type { ContentStore } from "../../../domain/index.ts";
import { ABSENT, FileReader, countTables } from "./file-reader.ts";
import type { DiskIo } from "./layer-file.ts";
import { findTopmost, readTables, type MergeInput } from "./merge-files.ts";
import { CLUSTER } from "./qcow2.ts";

const MIB = 1_048_576;
/** Less space is not worth a new layer. */
export const MIN_FREED_BYTES = 8 * MIB;
/** The hidden share from which a layer is rewritten. Others may go on using a shared layer. */
const HIDDEN_SHARE = { own: 1 / 4, shared: 3 / 4 };
/**
 * Layers are merged when the result is this many times as large as each of them. So a byte is
 * copied once each time that its layer triples, and a small change never rewrites a large layer.
 */
const GROWTH = 3;
const MIN_MERGED_LAYERS = 4;
/** Beyond this, the two neighbours that cost least are merged. */
export const MAX_LAYERS = 16;

export interface LayerUse {
  readonly dataBytes: number;
  /** What no file above has replaced or discarded. */
  readonly visibleBytes: number;
  readonly isShared: boolean;
}

export interface MergePlan {
  /** Positions of the layers, from the top. `end` is excluded. */
  readonly start: number;
  readonly end: number;
  /**
   * Leaves out what the layers above hide. Other merges do not, so that forks which merge the same
   * layers get the same file, and share it.
   */
  readonly freesSpace: boolean;
  /** The most data that the merge writes. */
  readonly bytes: number;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

export const isWorthRewriting = ({ dataBytes, visibleBytes, isShared }: LayerUse): boolean =>
  dataBytes - visibleBytes >=
  Math.max(MIN_FREED_BYTES, dataBytes * HIDDEN_SHARE[isShared ? "shared" : "own"]);

/** @param layers topmost first */
export function planMerge(layers: readonly LayerUse[]): MergePlan | undefined {
  for (const [start, layer] of layers.entries()) {
    if (isWorthRewriting(layer))
      return { start, end: start + 1, freesSpace: true, bytes: layer.visibleBytes };
  }
  const sizes = layers.map(({ dataBytes }) => Math.max(MIB, dataBytes));
  const toPlan = (start: number, end: number) => ({
    start,
    end,
    freesSpace: false,
    bytes: sum(sizes.slice(start, end)),
  });
  // From the bottom, where forks have their common layers.
  for (let end = sizes.length; end > 0; end--) {
    for (let start = end - MIN_MERGED_LAYERS; start >= 0; start--) {
      const plan = toPlan(start, end);
      if (plan.bytes >= GROWTH * Math.max(...sizes.slice(start, end))) return plan;
    }
  }
  if (sizes.length <= MAX_LAYERS) return undefined;
  return sizes
    .slice(1)
    .map((_, start) => toPlan(start, start + 2))
    .sort((a, b) => a.bytes - b.bytes)[0];
}

/** Reads only the tables of the files. @throws DamagedFile */
export function measureUse(
  io: DiskIo & { readonly content: Pick<ContentStore, "countLeases"> },
  { files, sizeBytes }: MergeInput,
): Promise<LayerUse[]> {
  return FileReader.withAll(io, files, sizeBytes, async (readers) => {
    const stats = await Promise.all(files.map(({ path }) => stat(path)));
    const uses = stats.map((file) => ({
      dataBytes: 0,
      visibleBytes: 0,
      isShared: io.content.countLeases(file) > 1,
    }));
    for (let index = 0; index < countTables(sizeBytes); index++) {
      // Of an overlay only the discards count: what its guest has replaced, it may replace again.
      const tables = (await readTables(readers, index)).map((table, at) =>
        files[at]?.kind === "overlay" ? table?.map((place) => Math.min(place, ABSENT)) : table,
      );
      for (const [position, use] of uses.entries()) {
        tables[position]?.forEach((place, entry) => {
          if (place < 0) return;
          use.dataBytes += CLUSTER;
          if (findTopmost(tables, entry) === position) use.visibleBytes += CLUSTER;
        });
      }
    }
    return uses;
  });
}
