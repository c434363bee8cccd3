/** The part of the composition root that lets sandboxes and volumes outlive their node. */
import { join } from "node:path";
import { Durability } from "../control/ownership/copies/durability.ts";
import type { Moves } from "../control/ownership/moves/moves.ts";
import type { BucketWork } from "./bucket.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createDurability(
  state: State,
  { sandboxRpc, volumeService, cleanupPlans }: Runtime,
  { shared }: Moves,
  bucket: BucketWork | undefined,
): Durability {
  const deps = {
    ...shared,
    moveDeps: shared,
    ...forModule(state, "durability"),
    sandboxRpc,
    volumeService,
    cleanupPlans,
    copiesDir: join(state.dataDir, "copies"),
    externalHolders: () => (bucket === undefined ? [] : [bucket.holder]),
    repairAfterMs: state.config.durable_repair_after_ms,
  };
  return new Durability(deps, state.hub);
}
