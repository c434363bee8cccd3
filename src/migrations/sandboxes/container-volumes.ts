/**
 * Reads the containers of 0.3.0's docker-api. They have `volumes` as disks, further volumes as
 * `shares` in their client's data, and anonymous volumes as folders of their own disk.
 */
import { posix } from "node:path";
import { z } from "zod";
import {
  type SandboxInfo,
  type SandboxMount,
  type SandboxRequest,
  findSourceSandbox,
  isContainer,
  listFolderVolumes,
  mountSchema,
  toFolderVolumeName,
} from "../../domain/index.ts";

const sharesSchema = z.object({
  shares: z.array(mountSchema.pick({ name: true, path: true, read_only: true })),
});

function readShares({ client_data = "", guest }: SandboxRequest): SandboxMount[] {
  try {
    const { shares } = sharesSchema.parse(JSON.parse(client_data));
    return shares.filter(({ path }) => guest?.folders?.some((folder) => folder.path === path));
  } catch {
    // Any client may have written any text.
    return [];
  }
}

/** The number 0 marks a folder whose files are in a named volume that is mounted above it. */
export const isEnclosedFolder = ({ name }: SandboxMount): boolean =>
  findSourceSandbox(name) !== undefined && name.endsWith("-volume-0");

const isBelowAny = (path: string, mounts: readonly SandboxMount[]): boolean =>
  mounts.some((mount) => path.startsWith(`${mount.path}/`));

/**
 * Gives a container its disks and shares as `mounts`. In 0.3.0 a disk hides the folders below it,
 * and a share does not. A mount may be either at each start, so folders below a disk are dropped,
 * and folders below a share must become volumes: `deferred_mounts` marks them.
 */
export function convertVolumes(
  container: SandboxInfo,
  stored: SandboxRequest,
): { info: SandboxInfo; spec: SandboxRequest } {
  const unchanged = { info: container, spec: stored };
  if (!isContainer(container) || container.mounts !== undefined) return unchanged;
  const { volumes = [], sandbox_id } = container;
  const { guest } = stored;
  const named = [...volumes, ...readShares(stored)];
  if (named.length === 0) return unchanged;
  const mounts = named.map((mount) => (guest?.fill_volumes ? { ...mount, fill: true } : mount));
  const isHidden = (path: string) => isBelowAny(posix.resolve("/", path), volumes);
  const writable_folders = guest?.writable_folders?.filter((path) => !isHidden(path));
  const spec = writable_folders ? { ...stored, guest: { ...guest, writable_folders } } : stored;
  const enclosed = listFolderVolumes(container, stored)
    .filter(({ path }) => isHidden(path))
    .map((folder) => ({ ...folder, name: toFolderVolumeName(sandbox_id, 0) }));
  const belowShares = listFolderVolumes(container, spec).filter(({ path }) =>
    isBelowAny(path, mounts),
  );
  const deferred = [...enclosed, ...belowShares];
  const info: SandboxInfo = { ...container, mounts };
  if (deferred.length > 0) info.deferred_mounts = deferred;
  return { info, spec };
}

/**
 * Drops the `folders` that stand for mounts without a disk. In 0.3.0 a client serves these folders.
 * 0.4.0 and 0.5.0 store them too, so that 0.3.0 would not run the command without its volumes.
 */
export function withoutServedFolders(
  { sandbox_id, mounts = [], deferred_mounts = [], volumes = [] }: SandboxInfo,
  stored: SandboxRequest,
): SandboxRequest {
  const { folders = [], ...guest } = stored.guest ?? {};
  const awaited = deferred_mounts.filter(({ name }) => findSourceSandbox(name) !== sandbox_id);
  const served = [...mounts, ...awaited]
    .map(({ path }) => path)
    .filter((path) => !volumes.some((disk) => disk.path === path));
  const kept = folders.filter(({ path }) => !served.includes(path));
  if (kept.length === folders.length) return stored;
  return { ...stored, guest: kept.length === 0 ? guest : { ...guest, folders: kept } };
}
