/**
 * Reads the containers of 0.3.0's docker-api. They have `volumes` as disks, further volumes as
 * `shares` in their client's data, and anonymous volumes as folders of their own disk.
 */
import { z } from "zod";
import { readOwner } from "../access/owner-labels.ts";
import { withoutUndefined } from "../base/fields.ts";
import type { GuestOptions } from "../guest/agent/guest-options.ts";
import { type SandboxMount, mountSchema } from "../guest/volumes/mount.ts";
import type { SandboxInfo } from "./sandbox.ts";

type Container = Pick<
  SandboxInfo,
  "sandbox_id" | "labels" | "owner" | "volumes" | "mounts" | "deferred_mounts"
>;

interface StoredOptions {
  readonly guest?: GuestOptions | undefined;
  readonly client_data?: string | undefined;
}

const sharesSchema = z.object({
  shares: z.array(mountSchema.pick({ name: true, path: true, read_only: true })),
});

function readShares({ client_data = "", guest }: StoredOptions): SandboxMount[] {
  try {
    const { shares } = sharesSchema.parse(JSON.parse(client_data));
    return shares.filter(({ path }) => guest?.folders?.some((folder) => folder.path === path));
  } catch {
    // Any client may have written any text.
    return [];
  }
}

function normalizePath(path: string): string {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}`;
}

const toVolumeName = ({ sandbox_id }: Container, number: number): string =>
  `${sandbox_id}-volume-${number}`;

/** Returns the id of the container on whose disk a volume with such a name begins. */
export const findSourceSandbox = (volumeName: string): string | undefined =>
  /^(sb-[0-9a-f]{24})-volume-\d+$/.exec(volumeName)?.[1];

/** The number 0 marks a folder whose files are in a named volume that is mounted above it. */
export const isEnclosedFolder = ({ name }: SandboxMount): boolean =>
  findSourceSandbox(name) !== undefined && name.endsWith("-volume-0");

const isContainer = (sandbox: Container): boolean => readOwner(sandbox)?.client === "docker";

const isBelowAny = (path: string, mounts: readonly SandboxMount[]): boolean =>
  mounts.some((mount) => path.startsWith(`${mount.path}/`));

/** Lists a container's anonymous volumes that are only folders so far. */
export function listFolderVolumes(
  container: Container,
  { guest = {} }: StoredOptions,
): SandboxMount[] {
  if (!isContainer(container)) return [];
  const { writable_folders = [], tmpfs = [], folders = [] } = guest;
  const mounts = container.mounts ?? container.volumes ?? [];
  const covered = [...mounts, ...tmpfs, ...folders].map(({ path }) => normalizePath(path));
  return [...new Set(writable_folders.map(normalizePath))]
    .map((path, at) => ({ name: toVolumeName(container, at + 1), path, anonymous: true }))
    .filter((mount) => !covered.includes(mount.path) && mountSchema.safeParse(mount).success)
    .filter(({ name }) => findSourceSandbox(name) !== undefined);
}

/** Lists the mounts that a guest does not get from `volumes`, which is all that 0.3.0 reads. */
const listUnknownMounts = ({
  mounts = [],
  deferred_mounts = [],
  volumes = [],
  sandbox_id,
}: Container) =>
  [
    ...mounts,
    ...deferred_mounts.filter(({ name }) => findSourceSandbox(name) !== sandbox_id),
  ].filter(({ path }) => !volumes.some((disk) => disk.path === path));

/**
 * Returns the form in which a request is stored. After a downgrade, 0.3.0 waits for a client to
 * serve these folders, rather than running the main command without its volumes.
 */
export function withServedFolders<T extends StoredOptions>(sandbox: Container, stored: T): T {
  const { folders = [] } = stored.guest ?? {};
  const added = listUnknownMounts(sandbox)
    .filter(({ path }) => !folders.some((folder) => folder.path === path))
    .map(({ path, read_only }) => withoutUndefined({ path, read_only }));
  if (added.length === 0) return stored;
  return { ...stored, guest: { ...stored.guest, folders: [...folders, ...added] } };
}

/** Undoes `withServedFolders`. Returns the same object if there is nothing to undo. */
export function withoutServedFolders<T extends StoredOptions>(sandbox: Container, stored: T): T {
  const { folders = [], ...guest } = stored.guest ?? {};
  const served = listUnknownMounts(sandbox).map(({ path }) => path);
  const kept = folders.filter(({ path }) => !served.includes(path));
  if (kept.length === folders.length) return stored;
  return { ...stored, guest: kept.length === 0 ? guest : { ...guest, folders: kept } };
}

interface Conversion<T> {
  readonly fields: Partial<Pick<SandboxInfo, "owner" | "purpose" | "mounts" | "deferred_mounts">>;
  readonly spec: T;
}

/**
 * In 0.3.0 a disk hides the folders below it, and a share does not. A mount may be either at each
 * start, so folders below a disk are dropped, and folders below a share must become volumes.
 */
function convertVolumes<T extends StoredOptions>(
  container: Container,
  stored: T,
  isNew: boolean,
): Conversion<T> {
  const { volumes = [], mounts: converted } = container;
  const { guest } = stored;
  const named = isContainer(container) && !converted ? [...volumes, ...readShares(stored)] : [];
  if (named.length === 0) return { fields: {}, spec: withoutServedFolders(container, stored) };
  const mounts = named.map((mount) => (guest?.fill_volumes ? { ...mount, fill: true } : mount));
  const isHidden = (path: string) => isBelowAny(normalizePath(path), isNew ? mounts : volumes);
  const writable_folders = guest?.writable_folders?.filter((path) => !isHidden(path));
  const spec = writable_folders ? { ...stored, guest: { ...guest, writable_folders } } : stored;
  const deferred_mounts = [
    ...listFolderVolumes(container, stored)
      .filter(({ path }) => isHidden(path))
      .map((folder) => ({ ...folder, name: toVolumeName(container, 0) })),
    ...listFolderVolumes(container, spec).filter(({ path }) => isBelowAny(path, mounts)),
  ];
  return {
    fields: { mounts, ...(deferred_mounts.length > 0 && { deferred_mounts }) },
    spec: withoutServedFolders({ ...container, mounts }, spec),
  };
}

/** The labels of 0.3.0's temporary guests, with their idle timeouts. */
const STAND_INS = [
  ["templatecenter.docker.volume-server", 15],
  ["templatecenter.volume-files", 30],
] as const;

/** A user's sandbox may have such a label too, and must not be deleted for that alone. */
const isStandIn = ({ labels, delete_when, idle_timeout_s }: SandboxInfo): boolean =>
  delete_when === "stopped" &&
  STAND_INS.some(([label, timeoutS]) => label in labels && idle_timeout_s === timeoutS);

/**
 * Returns what changes in a sandbox that 0.3.0 or its clients have made. Undefined if nothing does.
 * @param options.isNew the sandbox has written no files yet
 */
export function convertReleased<T extends StoredOptions>(
  info: SandboxInfo,
  stored: T,
  { isNew = false } = {},
): Conversion<T> | undefined {
  const { fields: mountFields, spec } = convertVolumes(info, stored, isNew);
  const fields = withoutUndefined({
    ...mountFields,
    owner: info.owner === undefined ? readOwner(info) : undefined,
    purpose: info.purpose === undefined && isStandIn(info) ? "volume" : undefined,
  });
  return spec === stored && Object.keys(fields).length === 0 ? undefined : { fields, spec };
}

/** Lists the volumes of a container as its user sees them, whichever release has stored it. */
export function listAllMounts(container: Container, stored: StoredOptions = {}): SandboxMount[] {
  const { fields, spec } = convertVolumes(container, stored, false);
  const converted = { ...container, ...fields };
  const { volumes = [], mounts = volumes, deferred_mounts = [] } = converted;
  const all = [...mounts, ...deferred_mounts, ...listFolderVolumes(converted, spec)];
  return all.filter((mount) => mount === all.find(({ path }) => path === mount.path));
}
