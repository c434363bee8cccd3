/**
 * A volume in a backup: a member that describes it, and then its layers as a bundle has its files.
 * A layer that the volume shares with its snapshots is there once.
 */
import { z } from "zod";
import { VOLUME_BYTES, type BundleFile } from "../../../domain/index.ts";
import { imageNames, storedVolumeSchema } from "../volumes/volume-record.ts";

export const VOLUME = "volume.json";
export const VOLUME_TEXT_BYTES = 1024 ** 2;

const MAX_LAYERS = 2_048;
/** A layer also has its tables, and an image the structures of its file system. */
const bytes = z
  .int()
  .nonnegative()
  .max(2 * VOLUME_BYTES.max);

export const savedVolumeSchema = z
  .object({
    node_id: z.string().max(256),
    /** The sandbox whose memory was saved at the same moment. */
    sandbox_id: z.string().max(256).optional(),
    volume: storedVolumeSchema.extend({ size_bytes: bytes }),
    layers: z
      .array(
        z.object({
          digest: z.string().regex(/^sha256:[0-9a-f]{64}$/),
          size_bytes: bytes,
          stored_bytes: bytes,
        }),
      )
      .max(MAX_LAYERS),
    /** In the order of `imageNames`: the indexes of each image's layers, from the top. */
    images: z.array(z.array(z.int().nonnegative()).min(1).max(MAX_LAYERS)),
  })
  .refine(
    ({ volume, layers, images }) =>
      new Set(imageNames(volume)).size === images.length &&
      imageNames(volume).length === images.length &&
      images.flat().every((index) => index < layers.length),
    { path: ["images"] },
  );
export type SavedVolume = z.infer<typeof savedVolumeSchema>;

export const listLayerFiles = ({ layers }: SavedVolume): BundleFile[] =>
  layers.map((layer, index) => ({ ...layer, name: `layer${index}` }));

export interface VolumeExport {
  readonly manifest: SavedVolume;
  /** The members of its layers. Read it to the end or return it, because it keeps them on disk. */
  readonly body: AsyncIterableIterator<Uint8Array>;
}
