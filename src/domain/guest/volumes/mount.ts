/**
 * Mounts of volumes that several sandboxes may use at once. A sandbox keeps its `mounts` for life,
 * and its `volumes` are the disks that its node has given it at its last start.
 */
import { z } from "zod";
import {
  MAX_SANDBOX_VOLUMES,
  VOLUME_BYTES,
  chooseVolumeBytes,
  createVolumeSchema,
  volumeMountSchema,
  type VolumeMount,
} from "./volume.ts";
import { AppError } from "../../base/errors.ts";
import type { GuestOptions } from "../agent/guest-options.ts";

export const MAX_MOUNTS = 32;

/** Docker's own mark of a volume whose name nobody has chosen. */
export const ANONYMOUS_LABEL = "com.docker.volume.anonymous";

export const mountSchema = z.object({
  name: volumeMountSchema.shape.name,
  path: volumeMountSchema.shape.path,
  read_only: z.boolean().optional(),
  subpath: z
    .string()
    .max(1_024)
    .refine(
      (path) => !/(^|\/)\.{0,2}(\/|$)|\0/.test(path),
      "must be a relative path without empty parts, . or ..",
    )
    .optional()
    .describe(
      "a folder or file in the volume, which is mounted instead of the whole volume; it must " +
        "exist at the start",
    ),
  fill: z
    .boolean()
    .optional()
    .describe(
      "an empty volume gets the files, owner and mode that the image has at the path; applies " +
        "only until the main command first starts",
    ),
  anonymous: z
    .boolean()
    .optional()
    .describe(
      "the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, " +
        "deletes both",
    ),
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

/** Whether a read-only subpath lies over its own files in a writable mount, which root could reach. */
const coversWritable = (inner: SandboxMount, outer: SandboxMount): boolean =>
  inner.name === outer.name &&
  inner.read_only === true &&
  outer.read_only !== true &&
  inner.path.startsWith(`${outer.path}/`) &&
  `/${inner.subpath ?? ""}` ===
    `${outer.subpath === undefined ? "" : `/${outer.subpath}`}${inner.path.slice(outer.path.length)}`;

export const mountRequestsSchema = z
  .array(mountRequestSchema)
  .max(MAX_MOUNTS)
  .refine((all) => new Set(all.map(({ path }) => path)).size === all.length, "uses a folder twice")
  .refine(
    (all) => new Set(all.map(({ name }) => name)).size <= MAX_SANDBOX_VOLUMES,
    `must name at most ${MAX_SANDBOX_VOLUMES} volumes`,
  )
  .refine(
    (all) => !all.some((inner) => all.some((outer) => coversWritable(inner, outer))),
    "cannot make a part of a writable volume read-only, because root in the sandbox can unmount " +
      "that part: mount the volume read-only, and its writable folders as subpaths",
  )
  .describe("volumes that other sandboxes may use at the same time; not together with `volumes`");

/**
 * Chooses the size of a volume that a start creates. Its volumes without a size divide the free
 * quota. Anonymous volumes take only a quarter of their part, because each container has its own.
 * @param all has one mount for each new volume
 */
export function chooseMountBytes(
  { create, anonymous }: MountRequest,
  all: readonly MountRequest[],
  freeQuotaBytes: number,
): number {
  if (create?.size_bytes !== undefined) return create.size_bytes;
  const sizes = all.flatMap((mount) => mount.create?.size_bytes ?? []);
  const part =
    sizes.reduce((rest, size) => rest - size, freeQuotaBytes) / (all.length - sizes.length);
  if (anonymous !== true) return chooseVolumeBytes(part);
  const { min, usual } = VOLUME_BYTES;
  return Math.min(usual, Math.max(min, Math.floor(part / 4 / min) * min));
}

interface WithVolumes {
  readonly mounts?: readonly { readonly name: string }[] | undefined;
  readonly volumes?: readonly { readonly name: string }[] | undefined;
}

/** Names each volume that a sandbox or its request needs, as a disk or served. */
export const listVolumeNames = ({ mounts, volumes }: WithVolumes): string[] => [
  ...new Set((mounts ?? volumes ?? []).map(({ name }) => name)),
];

interface WithMounts {
  readonly mounts?: readonly SandboxMount[] | undefined;
  readonly volumes?: readonly VolumeMount[] | undefined;
}

/** Lists the exclusive volumes of a sandbox, or the shared volumes that the sandbox writes. */
export function listWrittenVolumes({ mounts, volumes = [] }: WithMounts): VolumeMount[] {
  if (mounts === undefined) return [...volumes];
  return listVolumeNames({ mounts }).flatMap((name) => {
    const written = mounts.find((mount) => mount.name === name && mount.read_only !== true);
    return written === undefined ? [] : { name, path: written.path };
  });
}

/**
 * Lists the disks that a sandbox takes if they are free. A shared volume that it only reads is left
 * out: with a writable disk its guest could write, and with a read-only disk nobody else could.
 * So is a volume with a subpath: disks are mounted at the boot, when the subpath may not exist yet.
 */
export const listWantedDisks = (sandbox: WithMounts): VolumeMount[] =>
  listWrittenVolumes(sandbox).filter(
    ({ name }) =>
      !sandbox.mounts?.some((mount) => mount.name === name && mount.subpath !== undefined),
  );

/** Lists the mounts whose disks the sandbox's guest does not have, the outer folders first. */
export const listServedMounts = ({ mounts = [], volumes = [] }: WithMounts): SandboxMount[] =>
  mounts
    .filter((mount) => !volumes.some(({ name }) => name === mount.name))
    .sort((a, b) => (a.path < b.path ? -1 : 1));

/** Lists the mounts below a folder that a later mount of that folder must not hide. */
export function listInnerPaths(
  { mounts, volumes = [] }: WithMounts,
  guest: GuestOptions | undefined,
  outer: string,
): string[] {
  const { tmpfs = [], writable_folders = [] } = guest ?? {};
  const paths = [...(mounts ?? volumes), ...tmpfs].map(({ path }) => path);
  return [...new Set([...paths, ...writable_folders])]
    .filter((path) => path.startsWith(`${outer}/`))
    .sort();
}

/**
 * A read-only tmpfs only serves to hide a folder. A guest may get a volume's whole disk, so nothing
 * outside of the guest could enforce that.
 * @throws AppError invalid_request
 */
export function assertNoHiddenVolumePart({
  mounts,
  volumes = [],
  guest: { tmpfs = [], folders = [] } = {},
}: WithMounts & { readonly guest?: GuestOptions | undefined }): void {
  const all: readonly (Partial<SandboxMount> & { path: string })[] = [
    ...(mounts ?? volumes),
    ...folders,
  ];
  for (const { path } of tmpfs.filter(({ options }) => options?.split(",").includes("ro"))) {
    const [outer] = all
      .filter((other) => path.startsWith(`${other.path}/`))
      .sort((a, b) => b.path.length - a.path.length);
    if (outer?.name === undefined || outer.anonymous === true) continue;
    throw new AppError(
      "invalid_request",
      `a read-only tmpfs cannot hide ${path} in the volume ${outer.name}, because root in the sandbox can unmount it: keep the folder in another volume, or mount only a subpath without the folder`,
    );
  }
}

/** An anonymous volume that a snapshot has saved together with its sandbox. */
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
