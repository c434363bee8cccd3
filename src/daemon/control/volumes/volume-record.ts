/** What a node stores about a volume beside its image, and the names of a volume's images. */
import { z } from "zod";
import {
  MAX_VOLUME_SNAPSHOTS,
  plainNameSchema,
  stringMapSchema,
  volumeKey,
  volumeNameSchema,
  managingClientSchema,
} from "../../../domain/index.ts";

const text = z.string().max(1_024);
const count = z.number().int().nonnegative();

const snapshotSchema = z.object({
  name: plainNameSchema,
  size_bytes: count,
  used_bytes: count,
  created_at: text,
  created_by: text.optional(),
});
export type StoredSnapshot = z.infer<typeof snapshotSchema>;

export const recordSchema = z.object({
  size_bytes: count,
  created_at: text,
  created_by: text.optional(),
  labels: stringMapSchema.optional(),
  owner: managingClientSchema.optional(),
  client_data: z.string().optional(),
  /** Absent if the volume may have the files of a container's anonymous volumes inside it. */
  allows_inner_volumes: z.boolean().optional(),
  move_count: count.optional(),
  /** Nodes that should hold it, with this one. Absent if 1. */
  copies: count.min(2).optional(),
  /** Oldest first. */
  snapshots: z.array(snapshotSchema).max(MAX_VOLUME_SNAPSHOTS).optional(),
});

export const storedVolumeSchema = recordSchema.extend({
  name: volumeNameSchema,
  project: plainNameSchema.optional(),
});
export type StoredVolume = z.infer<typeof storedVolumeSchema>;

/** No name of a volume or a project has a colon. */
export const snapshotImageName = (key: string, snapshot: string): string => `${key}:${snapshot}`;

/** Names the volume's own image and those of its snapshots, for `Volumes.imagePath`. */
export const imageNames = (volume: StoredVolume): string[] => [
  volumeKey(volume),
  ...(volume.snapshots ?? []).map(({ name }) => snapshotImageName(volumeKey(volume), name)),
];

export function withCopies(volume: StoredVolume, copies: number): StoredVolume {
  const { copies: _earlier, ...rest } = volume;
  return copies === 1 ? rest : { ...rest, copies };
}
