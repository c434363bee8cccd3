/**
 * A container's anonymous volumes that are folders of its own disk, as those of the role `use` are.
 * Each has the name of the volume that gets its files when another sandbox needs them.
 */
import { posix } from "node:path";
import { readOwner } from "../access/owner-labels.ts";
import type { GuestOptions } from "../guest/agent/guest-options.ts";
import { type SandboxMount, mountSchema } from "../guest/volumes/mount.ts";
import type { SandboxInfo } from "./sandbox.ts";

type Container = Pick<
  SandboxInfo,
  "sandbox_id" | "labels" | "owner" | "volumes" | "mounts" | "deferred_mounts"
>;

interface StoredOptions {
  readonly guest?: GuestOptions | undefined;
}

export const isContainer = (sandbox: Parameters<typeof readOwner>[0]): boolean =>
  readOwner(sandbox)?.client === "docker";

export const toFolderVolumeName = (sandboxId: string, number: number): string =>
  `${sandboxId}-volume-${number}`;

/** Returns the id of the container on whose disk a volume with such a name begins. */
export const findSourceSandbox = (volumeName: string): string | undefined =>
  /^(sb-[0-9a-f]{24})-volume-\d+$/.exec(volumeName)?.[1];

/** Reports whether the mount's volume is about to get the files of the sandbox's own folder. */
export const isFillingFromFolder = (sandboxId: string, { name, fill }: SandboxMount): boolean =>
  fill === true && findSourceSandbox(name) === sandboxId;

const normalizePath = (path: string): string => posix.resolve("/", path);

/** Lists a container's anonymous volumes that are only folders so far. */
export function listFolderVolumes(
  container: Container,
  { guest = {} }: StoredOptions,
): SandboxMount[] {
  if (!isContainer(container)) return [];
  const { writable_folders = [], tmpfs = [], folders = [] } = guest;
  const mounts = container.mounts ?? container.volumes ?? [];
  const covered = [...mounts, ...tmpfs, ...folders].map(({ path }) => normalizePath(path));
  const toMount = (path: string, index: number) => ({
    name: toFolderVolumeName(container.sandbox_id, index + 1),
    path,
    anonymous: true,
  });
  return [...new Set(writable_folders.map(normalizePath))]
    .map(toMount)
    .filter((mount) => !covered.includes(mount.path) && mountSchema.safeParse(mount).success)
    .filter(({ name }) => findSourceSandbox(name) !== undefined);
}

/** Like `listFolderVolumes`, with the volumes that exist but may lack the folder's files. */
export function listUnsavedFolders(container: Container, stored: StoredOptions): SandboxMount[] {
  const { sandbox_id, mounts = [] } = container;
  const filling = mounts.filter((mount) => isFillingFromFolder(sandbox_id, mount));
  return [...filling, ...listFolderVolumes(container, stored)];
}

/** Lists the volumes of a container as its user sees them. */
export function listAllMounts(container: Container, stored: StoredOptions = {}): SandboxMount[] {
  const { volumes = [], mounts = volumes, deferred_mounts = [] } = container;
  const all = [...mounts, ...deferred_mounts, ...listFolderVolumes(container, stored)];
  return all.filter((mount) => mount === all.find(({ path }) => path === mount.path));
}
