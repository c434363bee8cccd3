/**
 * A checkpoint describes the state of a sandbox or a volume by the digests of its files. Each
 * digest is that of a chunk manifest, as in the swarm, so any node can verify and store the chunks.
 */
import { z } from "zod";
import { chunkCount, chunkHash, isHole, type ChunkManifest } from "../base/chunk-manifest.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import { MAX_VOLUME_SNAPSHOTS } from "../guest/volume.ts";

export const digestSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/);

const fileFields = { digest: digestSchema, size_bytes: z.number().int().nonnegative() };

/** A plain name, or one below a single folder. No part begins with a dot. */
const FILE_NAME = /^(\w[\w.-]*\/)?\w[\w.-]*$/;

export const checkpointSchema = z.object({
  /** The driver's files. */
  files: z
    .array(
      z.object({
        name: shortTextSchema.regex(FILE_NAME),
        ...fileFields,
        /** Common to the versions of a file whose name changes. */
        series: shortTextSchema.optional(),
        /** Shared by many sandboxes, and kept by its digest. */
        is_base: z.boolean().optional(),
      }),
    )
    .max(256),
  /** Images of volumes, by their qualified names, and of their snapshots: `VOLUME:SNAPSHOT`. */
  volumes: z
    .array(z.object({ name: shortTextSchema, ...fileFields }))
    .max(8 * (1 + MAX_VOLUME_SNAPSHOTS)),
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
export type CheckpointFile = Checkpoint["files"][number];

/** How a file gets the content of a manifest. Holes of a new file need no work. */
export interface ChunkPlan {
  /** The earlier version of the file is changed. Otherwise a new file is written. */
  readonly isInPlace: boolean;
  /** Indexes of the chunks that must come from another node. */
  readonly fetch: readonly number[];
  /** Chunks that the earlier version has, with their indexes there. */
  readonly copy: readonly (readonly [index: number, from: number])[];
  /** Indexes of the chunks that have become holes. */
  readonly clear: readonly number[];
}

/** A file is changed in place if this many chunks stay for each one that has shifted. */
const STAYING_PER_SHIFTED = 8;

const hashKey = (manifest: ChunkManifest, index: number): string =>
  String.fromCharCode.apply(undefined, chunkHash(manifest, index) as unknown as number[]);

function* dataChunks(manifest: ChunkManifest): Generator<number> {
  const count = chunkCount(manifest);
  for (let index = 0; index < count; index++) if (!isHole(manifest, index)) yield index;
}

/**
 * A volume keeps its chunks in their places. In packed memory pages and overlays, one new chunk
 * shifts all later ones, so chunks are also looked up by their content.
 * @param earlier describes the version of the file that is here
 * @param place `same`: that version must be changed in place; `other`: it must stay as it is
 */
export function planChunks(
  wanted: ChunkManifest,
  earlier?: ChunkManifest,
  place?: "same" | "other",
): ChunkPlan {
  const mustStay = place === "same";
  if (earlier?.chunkSizeBytes !== wanted.chunkSizeBytes) {
    return { isInPlace: false, fetch: [...dataChunks(wanted)], copy: [], clear: [] };
  }
  const known = new Map<string, number>();
  if (!mustStay) for (const index of dataChunks(earlier)) known.set(hashKey(earlier, index), index);
  const fetch: number[] = [];
  const copy: [number, number][] = [];
  for (const index of dataChunks(wanted)) {
    const key = hashKey(wanted, index);
    const from = key === hashKey(earlier, index) ? index : known.get(key);
    if (from === undefined) fetch.push(index);
    else copy.push([index, from]);
  }
  const shifted = copy.flatMap(([index, from]) => (index === from ? [] : [index]));
  if (place === "other" || shifted.length * STAYING_PER_SHIFTED > copy.length - shifted.length) {
    return { isInPlace: false, fetch, copy, clear: [] };
  }
  const count = chunkCount(wanted);
  const clear = [...dataChunks(earlier)].filter((index) => index < count && isHole(wanted, index));
  return { isInPlace: true, fetch: [...fetch, ...shifted].sort((a, b) => a - b), copy: [], clear };
}
