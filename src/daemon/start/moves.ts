/** The part of the composition root that moves sandboxes and volumes between nodes. */
import type { MovesDeps } from "../control/ownership/moves/deps.ts";
import { Moves } from "../control/ownership/moves/moves.ts";
import { listStranded, rescueSnapshot } from "../control/snapshots/snapshot-copies.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createMoves(
  state: State,
  { sandboxes, replicas, driver, memory, transfers, diskHolders }: Runtime,
  scheduling: Pick<MovesDeps, "starts" | "fetchLoad" | "findVolumeNode">,
): Moves {
  const { records, store, dirs } = state;
  return new Moves({
    ...forModule(state, "moves"),
    sandboxes,
    diskHolders,
    replicas,
    driver,
    ...transfers,
    memory,
    ...scheduling,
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
      listStranded: () => listStranded(state),
      rescue: (id, signal) => rescueSnapshot(state, id, signal),
    },
    sandboxesDir: dirs.sandboxes,
    volumesDir: dirs.volumes,
  });
}
