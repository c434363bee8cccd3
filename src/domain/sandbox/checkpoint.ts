/**
 * A checkpoint describes the state of a sandbox or a volume by the digests of its files. Each
 * digest is that of a chunk manifest, as in the swarm, so any node can verify and store the chunks.
 */
import { z } from "zod";
import { shortTextSchema } from "../base/schema-fields.ts";
import { transferFileSchema } from "../base/transfer-file.ts";
import { MAX_SANDBOX_VOLUMES, MAX_VOLUME_SNAPSHOTS } from "../guest/volumes/volume.ts";

/** Merges keep a disk far below this, unless they fail. */
const MAX_DISK_LAYERS = 224;

export const checkpointSchema = z.object({
  /** The driver's files. */
  files: z.array(transferFileSchema).max(32 + MAX_DISK_LAYERS),
  /**
   * Images of volumes, by their qualified names, and of their snapshots: `VOLUME:SNAPSHOT`. Each is
   * one raw file, or its layers: `IMAGE#layer-N`.
   */
  volumes: z
    .array(transferFileSchema.extend({ name: shortTextSchema }))
    .max(MAX_SANDBOX_VOLUMES * (1 + MAX_VOLUME_SNAPSHOTS) * MAX_DISK_LAYERS),
  /** The artifact below the sandbox's disk. Absent without a sandbox. */
  artifact_id: shortTextSchema.optional(),
  /** What its memory needs to resume. Absent if it has none. */
  versions: z
    .object({
      guest_image_version: z.string(),
      agent_version: z.string(),
      kernel_version: z.string(),
      versions_extra: z.record(z.string(), z.string()),
    })
    .optional(),
});
export type Checkpoint = z.infer<typeof checkpointSchema>;

export const imageFileName = (image: string, part: string): string =>
  part === "" ? image : `${image}#${part}`;

/** Reverses `imageFileName`. @returns by image: its files, with the names of the parts */
export function groupImageFiles<File extends { readonly name: string }>(
  files: readonly File[],
): Map<string, File[]> {
  const images = new Map<string, File[]>();
  for (const file of files) {
    const [image = "", name = ""] = file.name.split("#");
    images.set(image, [...(images.get(image) ?? []), { ...file, name }]);
  }
  return images;
}
