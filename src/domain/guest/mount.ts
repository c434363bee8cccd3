/**
 * Mounts of volumes that several sandboxes may use at once. A sandbox keeps its `mounts` for life,
 * and its `volumes` are the disks that its node has given it at its last start.
 */
import { z } from "zod";
import { MAX_SANDBOX_VOLUMES, createVolumeSchema, volumeMountSchema } from "./volume.ts";

const MAX_MOUNTS = 32;

export const mountSchema = z.object({
  name: volumeMountSchema.shape.name,
  path: volumeMountSchema.shape.path,
  read_only: z.boolean().optional(),
  fill: z
    .boolean()
    .optional()
    .describe("an empty volume gets the files, owner and mode that the image has at the path"),
  anonymous: z
    .boolean()
    .optional()
    .describe("the volume is deleted with the sandbox, by delete_when or on request"),
});
export type SandboxMount = z.infer<typeof mountSchema>;

const mountRequestSchema = z.strictObject({
  ...mountSchema.shape,
  create: createVolumeSchema
    .pick({ labels: true, size_bytes: true })
    .optional()
    .describe("creates the volume on the sandbox's node, unless the volume exists"),
});
export type MountRequest = z.infer<typeof mountRequestSchema>;

export const mountRequestsSchema = z
  .array(mountRequestSchema)
  .max(MAX_MOUNTS)
  .refine((all) => new Set(all.map(({ path }) => path)).size === all.length, "uses a folder twice")
  .refine(
    (all) => new Set(all.map(({ name }) => name)).size <= MAX_SANDBOX_VOLUMES,
    `must name at most ${MAX_SANDBOX_VOLUMES} volumes`,
  )
  .describe("volumes that other sandboxes may use at the same time; not together with `volumes`");

interface WithVolumes {
  readonly mounts?: readonly { readonly name: string }[] | undefined;
  readonly volumes?: readonly { readonly name: string }[] | undefined;
}

/** Names each volume that a sandbox or its request needs, as a disk or served. */
export const listVolumeNames = ({ mounts, volumes }: WithVolumes): string[] => [
  ...new Set((mounts ?? volumes ?? []).map(({ name }) => name)),
];
