/** The part of the composition root that moves sandboxes and volumes between nodes. */
import { join } from "node:path";
import type { MovesDeps } from "../control/migration/deps.ts";
import { Moves } from "../control/migration/moves.ts";
import { listStranded, rescueSnapshot } from "../control/snapshots/snapshot-copies.ts";
import type { DaemonDeps } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createMoves(
  { config, clock, random, log }: DaemonDeps,
  { catalog, records, nodes, cluster, volumes, inventory, store, space, dirs, ...state }: State,
  { sandboxes, replicas, driver, memory, checkpointFiles, compress }: Runtime,
  { starts, fetchLoad }: Pick<MovesDeps, "starts" | "fetchLoad">,
): Moves {
  return new Moves({
    transport: cluster.transport,
    members: cluster.members,
    catalog,
    records,
    nodes,
    sandboxes,
    volumes,
    inventory,
    replicas,
    driver,
    store,
    files: checkpointFiles,
    compress,
    space,
    memory,
    starts,
    fetchLoad,
    async fetchRootfs(artifact, options) {
      const { artifact_id, digest } = artifact;
      const isOnDemand =
        driver.capabilities.onDemand &&
        store.find(artifact_id)?.digest !== digest &&
        [...records.list("template")].some(
          (one) => one.artifact_id === artifact_id && one.on_demand,
        );
      await (isOnDemand
        ? state.chunks.prepare(artifact, options)
        : state.swarm.fetch(artifact, options));
    },
    snapshots: {
      listStranded: () => listStranded({ catalog, records, nodes, clock }),
      rescue: (id, signal) => rescueSnapshot({ catalog, records, nodes, clock }, id, signal),
    },
    sandboxesDir: dirs.sandboxes,
    basesDir: join(config.data_dir, "bases"),
    clock,
    random,
    log: log.child({ module: "moves" }),
  });
}
