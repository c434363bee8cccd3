/** Describes the anonymous volumes that a snapshot has saved together with its sandbox. */
import { z } from "zod";
import { MAX_MOUNTS, mountSchema } from "./mount.ts";
import { MAX_SANDBOX_VOLUMES, VOLUME_BYTES } from "./volume.ts";

const savedVolumeSchema = z.object({
  size_bytes: z.int().min(VOLUME_BYTES.min).max(VOLUME_BYTES.max),
  mounts: z
    .array(mountSchema.pick({ path: true, read_only: true }))
    .min(1)
    .max(MAX_MOUNTS),
});
export type SavedVolume = z.infer<typeof savedVolumeSchema>;

/** In the order of the guest's drives. */
export const savedVolumesSchema = z.array(savedVolumeSchema).max(MAX_SANDBOX_VOLUMES);
