/** Keeps this node's sandboxes and volumes under other names. Each step may be repeated. */
import { qualifiedName, splitName, volumeKey, type SandboxInfo } from "../../../../domain/index.ts";
import { imageNames, type StoredVolume } from "../../volumes/volume-record.ts";
import type { CopyDeps } from "./deps.ts";
import { listOwnUsers } from "./own-subjects.ts";

const MAX_NAME_CHARACTERS = 63;

export const withSuffix = (name: string, suffix: string): string =>
  name.slice(0, MAX_NAME_CHARACTERS - suffix.length) + suffix;

/** Equal in each attempt, and different for each object that has had the name. */
export const toReturnedSuffix = ({ created_at }: SandboxInfo | StoredVolume): string =>
  `-returned-${Date.parse(created_at).toString(36).slice(-5)}`;

/** Sandboxes are set aside before their volume, and then need the volume under its next name. */
export const isNeededHere = (deps: CopyDeps, volume: StoredVolume): boolean =>
  [volume.name, withSuffix(volume.name, toReturnedSuffix(volume))].some(
    (name) => listOwnUsers(deps, qualifiedName(volume.project, name)).length > 0,
  );

/**
 * Ends the guest, and gives its files to a new sandbox. The caller holds the sandbox's lock.
 * @param isRenamed reports whether a volume of the sandbox gets the suffix as well
 * @returns the new sandbox's id
 */
export async function setSandboxAside(
  { sandboxes, volumes, closing }: CopyDeps,
  { sandbox_id, name, project, volumes: disks }: SandboxInfo,
  suffix: string,
  isRenamed: (volumeKey: string) => boolean,
): Promise<string> {
  const mounts = disks?.map((mount) =>
    isRenamed(qualifiedName(project, mount.name))
      ? { ...mount, name: withSuffix(mount.name, suffix) }
      : mount,
  );
  const drives = (mounts ?? []).map((mount) => ({
    name: mount.name,
    path: volumes.imagePath(qualifiedName(project, mount.name)),
    mountPath: mount.path,
    readOnly: mount.read_only === true,
  }));
  const names = {
    sandbox_id: withSuffix(sandbox_id, suffix),
    ...(name !== undefined && { name: withSuffix(name, suffix) }),
    ...(mounts && { volumes: mounts }),
  };
  await sandboxes.handOver.setAside(sandbox_id, names, drives, closing);
  return names.sandbox_id;
}

export async function removeOwnVolume(
  { volumes, inventory }: CopyDeps,
  volume: StoredVolume,
): Promise<void> {
  await inventory.updateVolume(await volumes.remove(volumeKey(volume)), false);
}

/** The caller holds the volume. @returns its new qualified name */
export async function setVolumeAside(
  deps: CopyDeps,
  volume: StoredVolume,
  suffix: string,
): Promise<string> {
  const { volumes, inventory } = deps;
  const { size_bytes, created_at, created_by, snapshots } = volume;
  const key = qualifiedName(volume.project, withSuffix(volume.name, suffix));
  const kept = { ...splitName(key), size_bytes, created_at, created_by, snapshots };
  const known = volumes.get(key);
  if (known !== undefined && known.created_at !== created_at) {
    throw new Error(`the volume ${key} is in the way: delete it`);
  }
  const targets = imageNames(kept).map(volumes.imagePath);
  for (const [at, name] of imageNames(volume).entries()) {
    await volumes.images.link(volumes.imagePath(name), targets[at] ?? "");
  }
  await volumes.accept(kept);
  await inventory.updateVolume(kept, true);
  await removeOwnVolume(deps, volume);
  return key;
}
