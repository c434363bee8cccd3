import { accessSync, constants, existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

/** Folder of the guest assets on a host with an installed service. All daemons may share it. */
export const SYSTEM_GUEST_DIR = "/var/lib/templatecenter/guest";

/** Reports whether this process may create the folder, or files in it. */
function isWritable(folder: string): boolean {
  const existing = existsSync(folder) ? folder : dirname(folder);
  if (existing !== folder) return isWritable(existing);
  try {
    accessSync(folder, constants.W_OK | constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * Chooses the folder when none is configured: the system folder if it has guest assets or is
 * writable, otherwise a subfolder of the data folder, so that a daemon needs no root.
 */
export function defaultGuestDir(dataDir: string | undefined, system = SYSTEM_GUEST_DIR): string {
  const isShared = existsSync(join(system, "guest.json")) || isWritable(system);
  return dataDir === undefined || isShared ? system : join(resolve(dataDir), "guest");
}
