/** Decides which layers of a disk are worth trimming or merging. */
import type { FreeingEffort } from "../../domain/index.ts";
import { LEAST_FREED_BYTES, type LayerUse } from "./layer-use.ts";

const MIB = 1_048_576;
/** The hidden data from which a layer changes. Its copies on other nodes must then change too. */
const FREED: Record<FreeingEffort, { readonly minBytes: number; readonly share: number }> = {
  none: { minBytes: Infinity, share: 0 },
  usual: { minBytes: 8 * MIB, share: 1 / 4 },
  raised: { minBytes: 8 * MIB, share: 1 / 32 },
  full: { minBytes: LEAST_FREED_BYTES, share: 0 },
};
/** Others may go on using a shared layer, so its copy must be small. */
const SHARED_HIDDEN_SHARE = 3 / 4;
/**
 * Layers are merged when the result is this many times as large as each of them. So a byte is
 * copied once each time that its layer triples, and a small change never rewrites a large layer.
 */
const GROWTH = 3;
const MIN_MERGED_LAYERS = 4;
/** A shared layer up to this size is merged like others: QEMU needs as much memory for it. */
const SMALL_SHARED_BYTES = 2 * MIB;
/** Beyond this, the two neighbours that cost least are merged. Large shared layers do not count. */
export const MAX_LAYERS = 16;
/** Beyond this, they are merged too. */
export const MAX_LAYERS_WITH_SHARED = 32;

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

export interface PlanOptions {
  readonly effort?: FreeingEffort | undefined;
  /** Leaves out the merges that write more. */
  readonly maxBytes?: number | undefined;
}

const sum = (numbers: readonly number[]): number =>
  numbers.reduce((all, number) => all + number, 0);

export const findLeastFreedBytes = (effort: FreeingEffort): number => FREED[effort].minBytes;

export function isWorthTrimming(use: LayerUse, effort: FreeingEffort): boolean {
  const { minBytes, share } = FREED[effort];
  const hiddenBytes = use.dataBytes - use.visibleBytes;
  return !use.isShared && hiddenBytes >= Math.max(minBytes, use.dataBytes * share);
}

/** For a layer that cannot be trimmed. A copy costs too much for the least hidden data. */
function isWorthRewriting(use: LayerUse, effort: FreeingEffort): boolean {
  const { minBytes, share } = FREED[effort === "full" ? "raised" : effort];
  const least = Math.max(minBytes, use.dataBytes * (use.isShared ? SHARED_HIDDEN_SHARE : share));
  return use.dataBytes - use.visibleBytes >= least;
}

/** Reports whether a trim or a copy is due. A shared layer counts fully in the disk's quota. */
export const isWorthFreeing = (use: LayerUse, effort: FreeingEffort): boolean =>
  isWorthTrimming(use, effort) || isWorthRewriting(use, effort);

/** Lists the merges that are worth their cost, the most useful first. */
function* listMerges(layers: readonly LayerUse[], effort: FreeingEffort): Generator<MergePlan> {
  for (const [start, layer] of layers.entries()) {
    if (isWorthRewriting(layer, effort))
      yield { start, end: start + 1, freesSpace: true, bytes: layer.visibleBytes };
  }
  const sizes = layers.map(({ dataBytes }) => Math.max(MIB, dataBytes));
  const isKept = layers.map((layer) => layer.isShared && layer.dataBytes > SMALL_SHARED_BYTES);
  const toPlan = (start: number, end: number) => ({
    start,
    end,
    freesSpace: false,
    bytes: sum(sizes.slice(start, end)),
  });
  const keepsShared = ({ start, end }: MergePlan) => !isKept.slice(start, end).includes(true);
  // From the bottom, where forks have their common layers.
  for (let end = sizes.length; end > 0; end--) {
    for (let start = end - MIN_MERGED_LAYERS; start >= 0; start--) {
      const plan = toPlan(start, end);
      if (!keepsShared(plan)) break;
      if (plan.bytes >= GROWTH * Math.max(...sizes.slice(start, end))) yield plan;
    }
  }
  const pairs = sizes
    .slice(1)
    .map((_, start) => toPlan(start, start + 2))
    .sort((a, b) => a.bytes - b.bytes);
  if (layers.length > MAX_LAYERS_WITH_SHARED) yield* pairs;
  else if (isKept.filter((isKept) => !isKept).length > MAX_LAYERS) yield* pairs.filter(keepsShared);
}

/** @param layers topmost first */
export function planMerge(
  layers: readonly LayerUse[],
  { effort = "usual", maxBytes = Infinity }: PlanOptions = {},
): MergePlan | undefined {
  for (const plan of listMerges(layers, effort)) if (plan.bytes <= maxBytes) return plan;
  return undefined;
}
