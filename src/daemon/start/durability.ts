/** The part of the composition root that lets sandboxes and volumes outlive their node. */
import { join } from "node:path";
import { Durability } from "../control/durability/durability.ts";
import type { Moves } from "../control/migration/moves.ts";
import type { DaemonDeps } from "./deps.ts";
import type { State } from "./state.ts";

export function createDurability(
  { config, log }: DaemonDeps,
  { inventory, folders, hub }: State,
  { shared }: Moves,
): Durability {
  const deps = {
    ...shared.moveDeps,
    ...shared,
    inventory,
    folders,
    copiesDir: join(config.data_dir, "copies"),
    externalHolders: () => [],
    repairAfterMs: config.durable_repair_after_ms,
    log: log.child({ module: "durability" }),
  };
  return new Durability(deps, hub);
}
