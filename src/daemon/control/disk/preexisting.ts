/**
 * Remembers the files that a new catalog finds in the data folder. They belong to another catalog,
 * which may be restored.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { noneIfMissing, type Catalog, type Log } from "../../../domain/index.ts";
import { PREEXISTING_FILES } from "../../../storage/index.ts";

/** Paths below the data folder, such as `templates/snap-1`. */
export interface PreexistingFiles {
  has(name: string): boolean;
  readonly count: number;
  /**
   * Forgets one of the files, or all, after a user has decided about them. Records then decide
   * alone.
   */
  forget(name: string): Promise<boolean>;
}

/** Name that stands for all of them. */
export const ALL_PREEXISTING = "former-files";
const FOLDERS = ["artifacts/sha256", "templates", "snapshots", "sandboxes"] as const;

/**
 * Scans the data folder once for each catalog, before the daemon creates anything and before it
 * could take existing files for orphans.
 */
export async function openPreexistingFiles(
  catalog: Pick<Catalog, "table">,
  dataDir: string,
  log: Log,
): Promise<PreexistingFiles> {
  const settings = catalog.table("setting");
  const stored = await settings.get(PREEXISTING_FILES);
  // Only a new catalog has the row without a list.
  const found = stored === null ? await namesBelow(dataDir) : stored;
  const names = new Set(Array.isArray(found) ? found.map(String) : []);
  if (stored === null) {
    await settings.put(PREEXISTING_FILES, [...names]);
    if (names.size > 0) {
      log.warn("the catalog is new but the data folder has files: they are kept", {
        files: names.size,
      });
    }
  }
  return {
    has: (name) => names.has(name),
    get count() {
      return names.size;
    },
    async forget(name) {
      const isKnown = name === ALL_PREEXISTING ? names.size > 0 : names.has(name);
      if (!isKnown) return false;
      if (name === ALL_PREEXISTING) names.clear();
      else names.delete(name);
      await settings.put(PREEXISTING_FILES, [...names]);
      return true;
    },
  };
}

async function namesBelow(dataDir: string): Promise<string[]> {
  const found: string[] = [];
  for (const folder of FOLDERS) {
    const names = await readdir(join(dataDir, folder)).catch(noneIfMissing);
    found.push(...names.map((name) => `${folder}/${name}`));
  }
  return found;
}
