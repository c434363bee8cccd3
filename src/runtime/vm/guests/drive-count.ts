/** How many drives for volumes a machine gets. A machine cannot get a drive after its boot. */
import { MAX_SANDBOX_VOLUMES } from "../../../domain/index.ts";

/** Too cheap to be measured at a boot or restore. */
export const DEFAULT_DRIVES = 3;

/** There are only two counts, because each count needs base snapshots of its own. */
export const countDrives = (volumeCount = 0): number =>
  volumeCount > DEFAULT_DRIVES ? MAX_SANDBOX_VOLUMES : DEFAULT_DRIVES;
