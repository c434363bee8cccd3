/** Parses one layer's archive and applies it to the tree. Errors contain the layer's number. */
import type { Piece } from "./layer-content.ts";
import type { LayerLimits } from "../../formats/tar/limits.ts";
import type { Overlay } from "./overlay.ts";
import type { RootfsTree } from "../rootfs-tree.ts";
import { withLocation, imageError } from "../../formats/image-error.ts";
import { TarReader } from "../../formats/tar/tar-reader.ts";

export interface LayerRun {
  readonly tree: RootfsTree;
  readonly overlay: Overlay;
  readonly limits: LayerLimits;
  /** Total uncompressed bytes of all layers so far, limited by `limits.expandedBytes`. */
  expandedBytes: number;
  /** Total compressed bytes of all layers so far. */
  blobBytes: number;
  readonly signal?: AbortSignal;
  /** Called after each piece, so it must be cheap. */
  readonly onPiece?: () => void;
}

/**
 * Applies the layer's content to the tree.
 * @throws AppError image_refused, image_too_large, image_digest_mismatch; errors of the source
 */
export async function applyLayer(
  run: LayerRun,
  index: number,
  content: AsyncIterable<Piece>,
): Promise<void> {
  const lowerBlobBytes = run.blobBytes;
  const reader = new TarReader(run.overlay, run.limits);
  run.overlay.startLayer();
  try {
    for await (const { bytes, blobBytes } of content) {
      run.signal?.throwIfAborted();
      run.expandedBytes += bytes.length;
      run.blobBytes = lowerBlobBytes + blobBytes;
      checkSize(run);
      reader.write(bytes);
      await run.tree.pressure();
      run.onPiece?.();
    }
    reader.end();
  } catch (error) {
    throw withLocation(error, { layer: index, after: run.overlay.last });
  }
}

function checkSize({ limits, expandedBytes, blobBytes, tree }: LayerRun): void {
  if (expandedBytes > limits.expandedBytes) {
    throw imageError(
      "decompression_bomb",
      `the image's layers expand to more than ${limits.expandedBytes} bytes`,
    );
  }
  const { storedBytes } = tree;
  if (storedBytes > limits.ratioFloorBytes && storedBytes > blobBytes * limits.ratio) {
    throw imageError(
      "decompression_bomb",
      `the image's layers take more than ${limits.ratio} times their size on the disk`,
    );
  }
}
