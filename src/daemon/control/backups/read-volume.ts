/** Reads one volume of a backup. */
import type { BundleInput } from "../bundles/input.ts";
import { type BundleReader, Members, readFile } from "../bundles/read.ts";
import { checked, invalid, parseJson } from "./format.ts";
import {
  ABANDONED,
  type SavedVolume,
  VOLUME,
  VOLUME_TEXT_BYTES,
  listLayerFiles,
  savedVolumeSchema,
} from "./volume-format.ts";

/** Returns the sinks for the layers, which are valid only once the whole backup has been read. */
export type OnVolume = (volume: SavedVolume) => Promise<BundleReader["onFile"]>;

class Abandoned extends Error {}

class LayerMembers extends Members {
  override async next<N extends string>(names: readonly N[], limits: { min: number; max: number }) {
    const { name, bytes } = await super.next([...names, ABANDONED], { ...limits, min: 1 });
    if (name === ABANDONED) throw new Abandoned();
    if (bytes.length < limits.min) throw invalid(`${name} has ${bytes.length} bytes`);
    return { name, bytes };
  }
}

/**
 * @param text the member that describes the volume
 * @returns undefined if the writer has abandoned the volume
 */
export async function readVolume(
  input: BundleInput,
  text: Buffer,
  onVolume: OnVolume,
): Promise<SavedVolume | undefined> {
  if (text.length > VOLUME_TEXT_BYTES) throw invalid(`${VOLUME} has ${text.length} bytes`);
  const saved = checked(savedVolumeSchema, parseJson(text.toString(), VOLUME), VOLUME);
  const onFile = await onVolume(saved);
  const members = new LayerMembers(input);
  try {
    for (const [index, file] of listLayerFiles(saved).entries())
      await readFile(members, index, file, { onFile });
    return saved;
  } catch (error) {
    if (error instanceof Abandoned) return undefined;
    throw error;
  }
}
