/** Volumes: named folders of a node that outlive its sandboxes. */
import { z } from "zod";
import { managingClientSchema } from "../../access/managing-client.ts";
import { qualifiedName } from "../../access/ownership.ts";
import { formatMebibytes } from "../../base/bytes.ts";
import { AppError } from "../../base/errors.ts";
import { stringMapSchema } from "../../base/schema-fields.ts";

const GIB = 1024 ** 3;
export const VOLUME_BYTES = { usual: 10 * GIB, min: 16 * 1024 ** 2, max: 200 * GIB } as const;
export const MAX_VOLUME_SNAPSHOTS = 32;
export const MAX_SANDBOX_VOLUMES = 16;

/**
 * Chooses the size of a volume whose request has none. A volume counts with its whole size, so
 * under a small quota it takes half of what is free, and leaves the rest to the sandboxes.
 */
export function chooseVolumeBytes(freeQuotaBytes: number): number {
  if (freeQuotaBytes >= VOLUME_BYTES.usual + GIB) return VOLUME_BYTES.usual;
  const mib = 1024 ** 2;
  return Math.max(VOLUME_BYTES.min, Math.floor(freeQuotaBytes / 2 / mib) * mib);
}

export const volumeNameSchema = z
  .string()
  .regex(
    /^[A-Za-z0-9][\w.-]{0,95}$/,
    "must be at most 96 letters, digits, _, . and -, and begin with a letter or digit",
  );

/** The stricter form of names, as volumes' snapshots have them. */
export const plainNameSchema = z
  .string()
  .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, "must be lower-case letters, digits and dashes");

/** Folders of the guest's kernel, and the root itself. */
const TAKEN = /^\/(proc|sys|dev)?(\/|$)/;

const isMountPath = (path: string): boolean =>
  path.startsWith("/") &&
  !path
    .slice(1)
    .split("/")
    .some((part) => ["", ".", ".."].includes(part)) &&
  !/[\0-\x1f\x7f]/.test(path) &&
  !TAKEN.test(path);

const mountPathSchema = z
  .string()
  .max(1_024)
  .overwrite((path) => path.replace(/(^\/|[^/])\/+$/, "$1"))
  .refine(isMountPath, "must be an absolute folder such as /data, outside of /proc, /sys and /dev");

export const volumeMountSchema = z.strictObject({
  name: volumeNameSchema.describe("name of a volume"),
  path: mountPathSchema.describe(
    "folder in which the sandbox sees the volume; created if necessary",
  ),
  read_only: z
    .boolean()
    .optional()
    .describe("many sandboxes can read a volume at once, as long as no sandbox writes to it"),
});
export type VolumeMount = z.infer<typeof volumeMountSchema>;

const isUnique = (texts: readonly string[]): boolean => new Set(texts).size === texts.length;

export const volumeMountsSchema = z
  .array(volumeMountSchema)
  .max(MAX_SANDBOX_VOLUMES)
  .refine((all) => isUnique(all.map(({ name }) => name)), "names a volume twice")
  .refine((all) => isUnique(all.map(({ path }) => path)), "uses a folder twice")
  .describe(
    "volumes to attach as disks. All must be on one node, where the sandbox then starts. A " +
      "volume can have either one writer or many readers",
  );

const sizeSchema = z
  .int()
  .min(VOLUME_BYTES.min, `must be at least ${formatMebibytes(VOLUME_BYTES.min / 1024 ** 2)}`)
  .max(VOLUME_BYTES.max, `must be at most ${formatMebibytes(VOLUME_BYTES.max / 1024 ** 2)}`);

const clientDataSchema = z
  .string()
  .max(8_192)
  .optional()
  .describe("the client's own data; not for secrets");

const MAX_VOLUME_COPIES = 5;
const copiesSchema = z
  .number()
  .int()
  .min(1)
  .max(MAX_VOLUME_COPIES)
  .describe(
    "number of nodes that store the volume, including its own node; with more than 1, the " +
      "volume survives the loss of its node",
  );

export const createVolumeSchema = z.strictObject({
  name: volumeNameSchema,
  size_bytes: sizeSchema
    .optional()
    .describe(
      "maximum size; the volume takes space only as it is filled. Default: 10 GiB, or half of " +
        "the project's free disk quota if that is below 11 GiB",
    ),
  copies: copiesSchema.optional(),
  labels: stringMapSchema
    .refine(
      (labels) => JSON.stringify(labels).length <= 8_192,
      "must have at most 8192 characters as JSON",
    )
    .optional(),
  owner: managingClientSchema.optional(),
  client_data: clientDataSchema,
  from: z
    .string()
    .regex(/^([a-z0-9-]{1,63}\/)?[\w.-]{1,96}:[a-z0-9-]{1,63}$/, "must be VOLUME:SNAPSHOT")
    .optional()
    .describe(
      "VOLUME:SNAPSHOT to copy. The new volume is created on that volume's node, and the " +
        "snapshot's size is its default and minimum size",
    ),
  node: z
    .string()
    .min(1)
    .max(256)
    .optional()
    .describe(
      "id of the volume's node, or self; any: the node with the most free disk space. Default: " +
        "the node that gets the request, or another node if that node takes no volumes",
    ),
});
export type CreateVolumeRequest = z.infer<typeof createVolumeSchema>;

export const resizeVolumeSchema = z.strictObject({
  size_bytes: sizeSchema.describe("new maximum size; a volume cannot shrink"),
});
export type ResizeVolumeRequest = z.infer<typeof resizeVolumeSchema>;

export const volumeCopiesSchema = z.strictObject({ copies: copiesSchema });
export type VolumeCopiesRequest = z.infer<typeof volumeCopiesSchema>;

export const createVolumeSnapshotSchema = z.strictObject({
  name: plainNameSchema.optional().describe("unique within the volume; default: snapshot-N"),
});
export type CreateVolumeSnapshotRequest = z.infer<typeof createVolumeSnapshotSchema>;

export const rollbackVolumeSchema = z.strictObject({
  snapshot: plainNameSchema.describe("name of one of the volume's snapshots"),
});
export type RollbackVolumeRequest = z.infer<typeof rollbackVolumeSchema>;

export const volumeSnapshotSchema = z.looseObject({
  name: z.string(),
  size_bytes: z.number().nonnegative().describe("the volume's size when the snapshot was taken"),
  used_bytes: z
    .number()
    .nonnegative()
    .describe("disk space of the snapshot, which also counts towards the quota"),
  created_at: z.string(),
  created_by: z.string().optional(),
});
export type VolumeSnapshot = z.infer<typeof volumeSnapshotSchema>;

const volumeNeedSchema = z.looseObject({
  sandbox_id: z.string(),
  name: z.string().optional(),
  node_id: z.string(),
  status: z.string(),
  shared: z.boolean().describe("the sandbox names the volume in `mounts`, not in `volumes`"),
  unreachable: z
    .boolean()
    .optional()
    .describe("the sandbox's node does not respond, so the status may be outdated"),
});
export type VolumeNeed = z.infer<typeof volumeNeedSchema>;

export const volumeSchema = z.looseObject({
  name: z.string(),
  project: z.string().optional().describe("the project that owns this object"),
  node_id: z.string().describe("the node that stores the volume"),
  size_bytes: z.number().nonnegative(),
  used_bytes: z.number().nonnegative().describe("disk space that the volume takes on its node"),
  created_at: z.string(),
  created_by: z.string().optional(),
  labels: stringMapSchema.optional(),
  owner: managingClientSchema.optional(),
  client_data: clientDataSchema,
  allows_inner_volumes: z
    .boolean()
    .optional()
    .describe(
      "containers get anonymous volumes at paths inside this volume; absent if this volume " +
        "itself may have the files of such paths",
    ),
  move_count: z
    .number()
    .int()
    .optional()
    .describe("number of moves between nodes; absent if there were none"),
  snapshots: z.array(volumeSnapshotSchema).optional().describe("oldest first; absent if none"),
  copies: z
    .number()
    .int()
    .optional()
    .describe("number of nodes that should store the volume; absent if 1"),
  checkpoint: z
    .object({
      taken_at: z.string(),
      is_current: z
        .boolean()
        .describe("no sandbox has attached the volume for writing since the checkpoint"),
      holders: z.array(z.string()),
    })
    .optional()
    .describe("the volume's latest copy outside its node"),
  unreachable: z
    .boolean()
    .optional()
    .describe("the volume's node does not respond, so its use is unknown"),
  used_by: z
    .array(z.looseObject({ sandbox_id: z.string(), read_only: z.boolean() }))
    .describe("sandboxes that have the volume attached, including paused sandboxes"),
  needed_by: z
    .array(volumeNeedSchema)
    .optional()
    .describe(
      "all sandboxes that name the volume, on any node and in any status; only in responses to GET",
    ),
  use_unknown_on: z
    .array(z.string())
    .optional()
    .describe("nodes that do not respond, whose sandboxes may be missing from needed_by"),
});
export type VolumeInfo = z.infer<typeof volumeSchema>;

export const volumeListSchema = z.object({
  items: z.array(volumeSchema),
  unanswered: z.array(z.object({ node_id: z.string(), reason: z.string() })).optional(),
});
export type VolumeList = z.infer<typeof volumeListSchema>;

export type VolumeUser = VolumeInfo["used_by"][number];

/**
 * One sandbox may write, or many may read.
 * @throws AppError volume_in_use, naming a sandbox that has the volume
 */
export function assertVolumeFree(
  { name, read_only = false }: Pick<VolumeMount, "name" | "read_only">,
  users: readonly VolumeUser[],
): void {
  const other = read_only ? users.find((user) => !user.read_only) : users[0];
  if (other === undefined) return;
  const how = other.read_only ? "to read; others can only read it, too" : "to write";
  const what = `sandbox ${other.sandbox_id} has the volume ${name} ${how}`;
  throw new AppError("volume_in_use", what, { meta: { sandbox_id: other.sandbox_id } });
}

/** @throws AppError snapshot_not_found */
export function findVolumeSnapshot<T extends { readonly name: string }>(
  volume: {
    readonly name: string;
    readonly project?: string | undefined;
    readonly snapshots?: readonly T[] | undefined;
  },
  name: string,
): T {
  const found = volume.snapshots?.find((snapshot) => snapshot.name === name);
  if (found !== undefined) return found;
  const what = `volume ${volume.name} has no snapshot ${JSON.stringify(name)}`;
  const hint = `list them: templatecenter volume snapshot list ${qualifiedName(volume.project, volume.name)}`;
  throw new AppError("snapshot_not_found", what, { meta: { hint } });
}

export interface VolumeSizes {
  readonly size_bytes: number;
  readonly snapshots?: readonly { readonly used_bytes: number }[] | undefined;
}

/**
 * What a volume counts in quotas and usage: its whole size, because sandboxes fill it without a
 * request, and the space of its snapshots.
 */
export const countVolumeBytes = ({ size_bytes, snapshots = [] }: VolumeSizes): number =>
  snapshots.reduce((sum, { used_bytes }) => sum + used_bytes, size_bytes);

/** @throws AppError volume_already_exists, invalid_request */
export function chooseSnapshotName(
  volume: Pick<VolumeInfo, "name" | "project"> & {
    readonly snapshots?: readonly { readonly name: string }[] | undefined;
  },
  wanted?: string,
): string {
  const key = qualifiedName(volume.project, volume.name);
  const taken = (volume.snapshots ?? []).map(({ name }) => name);
  if (wanted !== undefined && taken.includes(wanted)) {
    throw new AppError("volume_already_exists", `volume ${key} has a snapshot ${wanted}`);
  }
  if (taken.length >= MAX_VOLUME_SNAPSHOTS) {
    const what = `volume ${key} has ${MAX_VOLUME_SNAPSHOTS} snapshots, the maximum: delete one`;
    throw new AppError("invalid_request", what);
  }
  const numbers = taken.map((name) => Number(/^snapshot-(\d{1,9})$/.exec(name)?.[1] ?? 0));
  return wanted ?? `snapshot-${Math.max(0, ...numbers) + 1}`;
}

export function unrecoverableError(key: string, nodeId: string, isNodeUp: boolean): AppError {
  const why = isNodeUp ? `its node ${nodeId} is up` : "it has no copy on another node";
  return new AppError("wrong_status", `volume ${key} cannot be recovered: ${why}`);
}
