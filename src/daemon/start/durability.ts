/** The part of the composition root that lets sandboxes and volumes outlive their node. */
import { join } from "node:path";
import { Durability } from "../control/durability/durability.ts";
import type { Moves } from "../control/migration/moves.ts";
import type { BucketWork } from "./bucket.ts";
import type { DaemonDeps } from "./deps.ts";
import type { State } from "./state.ts";

export function createDurability(
  { config, log }: DaemonDeps,
  { inventory, folders, hub, queues }: State,
  { shared }: Moves,
  bucket: BucketWork | undefined,
): Durability {
  const deps = {
    ...shared.moveDeps,
    ...shared,
    inventory,
    folders,
    queues,
    copiesDir: join(config.data_dir, "copies"),
    externalHolders: () => (bucket === undefined ? [] : [bucket.holder]),
    repairAfterMs: config.durable_repair_after_ms,
    log: log.child({ module: "durability" }),
  };
  const durability = new Durability(deps, hub);
  bucket?.attach(durability.copies);
  return durability;
}
