/** Converts the header of a backup that any release has written. */
import { BACKUP_VERSIONS } from "../../domain/index.ts";

/**
 * Up to 0.4.0 only the version says whether a backup has volumes. Up to 0.5.0 no backup has
 * sandboxes. Nothing can replace the count of the cluster's volumes, which 0.3.0 leaves out.
 */
export const upgradeBackupHeader = (stored: { readonly version: number }): unknown => ({
  has_volumes: stored.version === BACKUP_VERSIONS.withVolumes,
  has_sandboxes: false,
  ...stored,
});
