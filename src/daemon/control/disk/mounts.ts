/**
 * Detects that a folder is no longer the one that the daemon started with. A disk that is mounted
 * over it later, or disappears, silently changes what the folder contains. The catalog and the
 * folders then no longer belong together, and nothing may be removed for lack of a record.
 */
import { statSync } from "node:fs";
import { join } from "node:path";
import { AppError, errorText, isNoFile, type Log } from "../../../domain/index.ts";

export interface Mounts {
  /** Reason why nothing may be removed now, or undefined if all folders are unchanged. */
  changed(): string | undefined;
  /** @throws AppError storage_not_writable while a folder has changed */
  assertSame(): void;
  /** Watches one more folder. */
  add(folder: string): void;
  /** Called once, for a change that a restart of the daemon resolves. */
  onMoved(listener: (reason: string) => void): void;
}

export const noMounts: Mounts = {
  changed: () => undefined,
  assertSame: () => undefined,
  add: () => undefined,
  onMoved: () => undefined,
};

/** @param folders below the data folder; the data folder itself is always among them */
export function watchMounts(dataDir: string, folders: readonly string[], log: Log): Mounts {
  const known = new Map<string, string>();
  let lastLogged = "";
  let isMoved = false;
  let listener: (reason: string) => void = () => undefined;
  const folderIdentity = (folder: string): string => {
    const { dev, ino } = statSync(join(dataDir, folder), { bigint: true });
    return `${dev}:${ino}`;
  };
  const add = (folder: string) => void known.set(folder, folderIdentity(folder));
  for (const folder of ["", ...folders]) add(folder);

  /** A folder that can't be examined now may be unchanged, and a restart would not help. */
  const inspect = (): { reason: string; isMoved: boolean } | undefined => {
    for (const [folder, identity] of known) {
      const name = folder || "the data folder";
      try {
        if (folderIdentity(folder) === identity) continue;
        return { reason: `${name} is on another filesystem, or was replaced`, isMoved: true };
      } catch (error) {
        return isNoFile(error)
          ? { reason: `${name} does not exist any more`, isMoved: true }
          : { reason: `${name} cannot be examined: ${errorText(error)}`, isMoved: false };
      }
    }
    return undefined;
  };
  const changed = (): string | undefined => {
    const found = inspect();
    const reason = found?.reason ?? "";
    if (reason !== "" && reason !== lastLogged) {
      log.error("nothing is removed, because a folder has changed since the start", { reason });
    }
    lastLogged = reason;
    if (found?.isMoved === true && !isMoved) {
      isMoved = true;
      listener(reason);
    }
    return found?.reason;
  };
  return {
    changed,
    assertSame() {
      const reason = changed();
      if (reason === undefined) return;
      throw new AppError("storage_not_writable", `nothing is removed now: ${reason}`);
    },
    add,
    onMoved(next) {
      listener = next;
      if (isMoved) next(lastLogged);
    },
  };
}
