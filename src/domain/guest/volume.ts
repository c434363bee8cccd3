/** Volumes: named folders of a node that outlive its sandboxes. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";

const GIB = 1024 ** 3;
export const VOLUME_BYTES = { usual: 10 * GIB, min: 16 * 1024 ** 2, max: 200 * GIB } as const;

const nameSchema = z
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
  .overwrite((path) => path.replace(/(.)\/+$/, "$1"))
  .refine(isMountPath, "must be an absolute folder such as /data, outside of /proc, /sys and /dev");

export const volumeMountSchema = z.strictObject({
  name: nameSchema.describe("name of a volume"),
  path: mountPathSchema.describe("folder in which the sandbox sees it; created if necessary"),
  read_only: z
    .boolean()
    .optional()
    .describe("many sandboxes can read a volume at once, if none has it to write"),
});
export type VolumeMount = z.infer<typeof volumeMountSchema>;

const isUnique = (texts: readonly string[]): boolean => new Set(texts).size === texts.length;

export const volumeMountsSchema = z
  .array(volumeMountSchema)
  .max(8)
  .refine((all) => isUnique(all.map(({ name }) => name)), "names a volume twice")
  .refine((all) => isUnique(all.map(({ path }) => path)), "uses a folder twice")
  .describe(
    "volumes of one node, where the sandbox then starts; one sandbox can have a volume to write, or many to read",
  );

export const createVolumeSchema = z.strictObject({
  name: nameSchema,
  size_bytes: z
    .number()
    .int()
    .min(VOLUME_BYTES.min)
    .max(VOLUME_BYTES.max)
    .optional()
    .describe("maximum size, 10 GiB by default; it takes space only as it is filled"),
  node: z
    .string()
    .min(1)
    .max(256)
    .optional()
    .describe(
      "id of its node, or self; any: the node with the most free disk space. Default: the node " +
        "that gets the request, or another one if that node takes no volumes",
    ),
});
export type CreateVolumeRequest = z.infer<typeof createVolumeSchema>;

export const volumeSchema = z.looseObject({
  name: z.string(),
  project: z.string().optional().describe("the project that owns it"),
  node_id: z.string().describe("the only node that has it"),
  size_bytes: z.number().nonnegative(),
  used_bytes: z.number().nonnegative().describe("space that it takes on the node's disk"),
  created_at: z.string(),
  created_by: z.string().optional(),
  move_count: z.number().int().optional().describe("how often it has moved; absent if never"),
  unreachable: z.boolean().optional().describe("its node does not respond; its use is not known"),
  used_by: z
    .array(z.looseObject({ sandbox_id: z.string(), read_only: z.boolean() }))
    .describe("sandboxes that have it, also paused ones"),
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
