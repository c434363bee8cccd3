/** How the page names a volume, and what it says about the volume's use. */
import {
  assertVolumeUnneeded,
  isAppError,
  volumeKey,
  type VolumeInfo,
} from "../../domain/index.ts";

/** After a partition, two nodes may have volumes of one name. */
export type Volume = VolumeInfo & { readonly hasDuplicate?: boolean };

export const volumeReference = (volume: Volume): string =>
  volume.hasDuplicate === true ? `${volumeKey(volume)}@${volume.node_id}` : volumeKey(volume);

export const volumePath = (volume: Volume): string =>
  `/ui/volumes/${encodeURIComponent(volumeReference(volume))}`;

export function markDuplicates(volumes: readonly VolumeInfo[]): Volume[] {
  return [...Map.groupBy(volumes, volumeKey).values()].flatMap((group) =>
    group.length === 1 ? group : group.map((volume) => ({ ...volume, hasDuplicate: true })),
  );
}

/** Leaves out a temporary guest, which gives up the disk on request. */
export const listHolders = ({ used_by, needed_by }: VolumeInfo) =>
  used_by.filter(
    (user) => needed_by?.some(({ sandbox_id }) => sandbox_id === user.sandbox_id) ?? true,
  );

/** Asks the rule for deletions, so that a volume is in use exactly if the daemon would keep it. */
export function readUse(volume: VolumeInfo): "In use" | "Use unknown" | "Free" {
  try {
    assertVolumeUnneeded(volume, "delete");
    return "Free";
  } catch (error) {
    return isAppError(error, "volume_in_use") ? "In use" : "Use unknown";
  }
}
