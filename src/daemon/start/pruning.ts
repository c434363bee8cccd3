/** The part of the composition root that lets this node prune its files. */
import { join } from "node:path";
import { CHUNK_STORE_FOLDER } from "../../domain/index.ts";
import { listContentFolders } from "../../storage/index.ts";
import { commitDeletions } from "../../system/file-systems.ts";
import type { Orphans } from "../control/disk/orphans.ts";
import { createNodePruner } from "../control/pruning/node-pruner.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import type { Work } from "./builds.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function servePruning(
  state: State,
  { transfers }: Pick<Runtime, "transfers">,
  { cleanup, stepCache: cache }: Pick<Work, "cleanup" | "stepCache">,
  orphans: Pick<Orphans, "sweep">,
): void {
  if (cache === undefined) return;
  const { dirs, dataDir, store } = state;
  state.reclaimable.pruner = createNodePruner({
    ...state,
    cleanup,
    cache,
    whyOutOfTouch: () => whyOutOfTouch(state),
    measuredDirs: [
      join(dirs.artifacts, "sha256"),
      join(dirs.artifacts, CHUNK_STORE_FOLDER),
      dirs.builds,
      ...listContentFolders(dataDir),
    ],
    async collectFiles() {
      await orphans.sweep();
      await transfers.collector.collect();
      await state.chunkServices?.chunks.trimCache();
      await store.packed?.collect({ isThorough: true, keepsUnfinished: true });
      for (const dir of [dirs.artifacts, dirs.builds]) await commitDeletions(dir);
    },
  });
}
