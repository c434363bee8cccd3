/** The methods of the storage protocol that members with the feature `pruning` serve. */
import { z } from "zod";
import { cacheSelectionSchema, cachedStepSchema } from "../../../domain/index.ts";
import type { RpcHandlers } from "../rpc/protocol.ts";

const ids = z.array(z.string().max(256));
const project = z.string().max(256).optional();
const steps = z.array(cachedStepSchema);

export const PRUNE_METHODS = {
  cached_steps: {
    request: z.object({ project }),
    response: z.looseObject({ steps }),
    timeoutMs: 20_000,
  },
  /** Waits until deletions have taken effect, and lists the artifacts that running work holds. */
  prepare_prune: {
    request: z.object({}),
    response: z.looseObject({ held: ids }),
    timeoutMs: 30_000,
  },
  prune: {
    request: z.object({
      project,
      artifact_ids: ids,
      build_cache: z.object(cacheSelectionSchema.shape).optional(),
    }),
    response: z.looseObject({
      steps,
      freed_bytes: z.number().nonnegative(),
      /** Digests of the images that the project's remaining steps keep. */
      cached_parents: ids,
    }),
    timeoutMs: 10 * 60_000,
  },
};

export type NodePruner = RpcHandlers<typeof PRUNE_METHODS>;
