/** Frees space at once. Both methods are limited to the caller's project. */
import type { CallContext } from "../access/call-context.ts";
import type { BuildCache, PruneReport, PruneRequest } from "../maintenance/pruning.ts";

export interface PruningService {
  listBuildCache(context: CallContext): Promise<BuildCache>;
  /**
   * Deletes what the request names, and removes its files from all nodes. A caller without a
   * project also ends the grace period of all other unreferenced artifacts.
   * @throws AppError no_quorum
   */
  prune(request: PruneRequest, context: CallContext): Promise<PruneReport>;
}
