/** Divides a build's work and memory among its threads. The result's bytes don't depend on it. */
import type { LayerFacts } from "./layers/layer-content.ts";

const MIB = 1024 * 1024;
/** Two decoders of gzip deliver as much as the tree thread can take. A third only costs memory. */
const MAX_DECODERS = 2;
/** A smaller blob is decoded before another thread has started. */
const WORTH_A_THREAD_BYTES = 4 * MIB;
/** Memory for decoded data that waits for the tree thread, of all decoders together. */
const AHEAD_BYTES = 16 * MIB;

export interface ThreadPlan {
  readonly decoders: number;
  /** Sizes of the pipes to and from each decoder. */
  readonly blobPipeBytes: number;
  readonly contentPipeBytes: number;
  /** The layers for the decoders. Each diff id is either here or in `treeDiffIds`. */
  readonly layers: readonly LayerFacts[];
  readonly treeDiffIds: readonly string[];
}

/** @param first the lowest layer that is read */
export function planThreads(layers: readonly LayerFacts[], cores: number, first = 0): ThreadPlan {
  const large = layers.slice(first).filter(({ sizeBytes }) => sizeBytes >= WORTH_A_THREAD_BYTES);
  const decoders = Math.max(1, Math.min(large.length, cores, MAX_DECODERS));
  // The tree thread would wait for a layer that can't be decoded ahead, so it shares the hashing.
  const isShared = ({ digest, diffId, sizeBytes }: LayerFacts) =>
    digest !== diffId && (decoders === 1 || sizeBytes > AHEAD_BYTES);
  return {
    decoders,
    blobPipeBytes: 2 * MIB,
    contentPipeBytes: AHEAD_BYTES / decoders,
    layers: layers.map((layer) => (isShared(layer) ? { ...layer, diffId: "" } : layer)),
    treeDiffIds: layers.map((layer) => (isShared(layer) ? layer.diffId : "")),
  };
}
