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
  const { dirs } = state;
  return new Moves({
    ...forModule(state, "moves"),
    sandboxes,
    diskHolders,
    replicas,
    driver,
    ...transfers,
    memory,
    ...scheduling,
    snapshots: {
      listStranded: () => listStranded(state),
      rescue: (id, signal) => rescueSnapshot(state, id, signal),
    },
    sandboxesDir: dirs.sandboxes,
    volumesDir: dirs.volumes,
  });
}
