/** Removes folders without a row, but checks first whether they have to be kept. */
import { basename, relative } from "node:path";
import type { Catalog, DriverSnapshot, Folders } from "../../../domain/index.ts";
import type { Pins } from "./pins.ts";
import type { Mounts } from "./mounts.ts";

const OF_SNAPSHOTS = /^(templates|snapshots)\/(.+)$/;

/**
 * Wraps the daemon's folders for code that removes folders without a row. A folder that has to be
 * kept stays until it has a row, and nothing is removed after the disk below the folders has
 * changed.
 */
export function pinnedFolders(
  folders: Folders,
  deps: {
    readonly dataDir: string;
    readonly pins: Pick<Pins, "whyFolder">;
    readonly mounts: Pick<Mounts, "assertSame">;
    readonly catalog: Pick<Catalog, "table">;
  },
): Folders {
  const { dataDir, pins, mounts, catalog } = deps;
  const hasRow = async (dir: string): Promise<boolean> => {
    for await (const [, row] of catalog.table("driver-snapshot").range()) {
      if (basename((row as DriverSnapshot).dir) === basename(dir)) return true;
    }
    return false;
  };
  return {
    ...folders,
    async remove(path, options) {
      const [, folder, name = ""] = OF_SNAPSHOTS.exec(relative(dataDir, path)) ?? [];
      if (folder !== undefined) {
        mounts.assertSame();
        const isKept = !name.includes("/") && pins.whyFolder(folder, name) !== undefined;
        if (isKept && !(await hasRow(path))) return;
      }
      await folders.remove(path, options);
    },
  };
}
