import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { SYSTEM_DATA_DIR, isWritable } from "../../system/data-folder.ts";

/** Folder of the guest assets on a host with an installed service. All daemons may share it. */
export const SYSTEM_GUEST_DIR = join(SYSTEM_DATA_DIR, "guest");

/**
 * Chooses the folder when none is configured: the system folder if it has guest assets or is
 * writable, otherwise a subfolder of the data folder, so that a daemon needs no root.
 */
export function defaultGuestDir(dataDir: string, system = SYSTEM_GUEST_DIR): string {
  const isShared = existsSync(join(system, "guest.json")) || isWritable(system);
  return isShared ? system : join(resolve(dataDir), "guest");
}
