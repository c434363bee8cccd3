/** Names the states of a conversion after each of its layers. */
import { hash } from "node:crypto";
import { PART_KEY_CHARACTERS } from "../domain/core.ts";
import type { LayerDescriptor } from "../domain/index.ts";
import type { LayerLimits } from "../formats/tar/limits.ts";

/** The version of the placement of file data, which both formats of images have in common. */
const DATA_VERSION = 1;
/** Increase it when a state's encoding changes, or what a layer leaves in a state. */
const STATE_VERSION = 1;

/**
 * A key includes the blob and not only its content, because the extents of very large files depend
 * on where the pieces of the decoded blob end. It includes the project, so that nobody gets another
 * project's layer by naming its digest.
 */
export function listLayerKeys(
  layers: readonly LayerDescriptor[],
  project: string | undefined,
  limits: LayerLimits,
): string[] {
  const keys: string[] = [];
  let chain = JSON.stringify([DATA_VERSION, STATE_VERSION, limits, project ?? null]);
  for (const { digest, diffId, sizeBytes, compression } of layers) {
    if (diffId === "") break;
    // The blob decides about its compression, whatever a manifest declares.
    const blob = digest === "" ? compression : digest;
    chain = hash("sha256", JSON.stringify([chain, blob, diffId, sizeBytes]));
    keys.push(chain.slice(0, PART_KEY_CHARACTERS));
  }
  return keys;
}
