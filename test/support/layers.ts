import { createHash } from "node:crypto";
import type { LayerLimits } from "../../src/formats/tar/limits.ts";
import { layerContent, type LayerFacts } from "../../src/images/layers/layer-content.ts";
import { ownMemory } from "../../src/formats/compression/pieces.ts";
import { applyLayer } from "../../src/images/layers/layer-stream.ts";
import { LAYER_LIMITS } from "../../src/formats/tar/limits.ts";
import { isAppError } from "../../src/domain/index.ts";
import { MemoryTree } from "./memory-tree.ts";
import { Overlay } from "../../src/images/layers/overlay.ts";

export interface TestLayer extends Partial<LayerFacts> {
  blob: Buffer;
  /** Size of the pieces in which the source delivers the blob. */
  pieceBytes?: number;
}

export async function* splitPieces(blob: Buffer, size = 65_536): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < blob.length; at += size) yield blob.subarray(at, at + size);
}

export const sha256 = (bytes: Uint8Array): string =>
  `sha256:${createHash("sha256").update(bytes).digest("hex")}`;

/**
 * Applies the layers and returns the resulting tree. Layers are plain tars unless they say
 * otherwise.
 */
export async function applyLayers(
  layers: readonly (Buffer | TestLayer)[],
  limits: Partial<LayerLimits> = {},
): Promise<MemoryTree> {
  return (await runLayers(layers, limits)).tree;
}

/** Returns a line for each kind of thing that the layers have and the tree does not. */
export const collectNotes = async (...layers: readonly (Buffer | TestLayer)[]): Promise<string[]> =>
  (await runLayers(layers, {})).overlay.dropped.lines();

async function runLayers(
  layers: readonly (Buffer | TestLayer)[],
  limits: Partial<LayerLimits>,
): Promise<{ tree: MemoryTree; overlay: Overlay }> {
  const tree = new MemoryTree();
  const all = { ...LAYER_LIMITS, ...limits };
  const run = {
    tree,
    limits: all,
    overlay: new Overlay(tree, all),
    expandedBytes: 0,
    blobBytes: 0,
  };
  for (const [index, layer] of layers.entries()) {
    const test: TestLayer = Buffer.isBuffer(layer) ? { blob: layer } : layer;
    const facts: LayerFacts = {
      digest: test.digest ?? sha256(test.blob),
      diffId: test.diffId ?? "",
      sizeBytes: test.blob.length,
    };
    const blob = splitPieces(test.blob, test.pieceBytes);
    await applyLayer(run, index, layerContent(facts, blob, ownMemory()));
  }
  return run;
}

/** Returns the reason for which the layers are refused, or "accepted". Throws any other error. */
export async function captureError(
  layers: readonly (Buffer | TestLayer)[],
  limits: Partial<LayerLimits> = {},
): Promise<unknown> {
  try {
    await applyLayers(layers, limits);
    return "accepted";
  } catch (error) {
    if (!isAppError(error)) throw error;
    return error.meta["reason"] ?? error.code;
  }
}
