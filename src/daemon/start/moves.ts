/** The part of the composition root that moves sandboxes and volumes between nodes. */
import type { MovesDeps } from "../control/ownership/moves/deps.ts";
import { Moves } from "../control/ownership/moves/moves.ts";
import { listStranded, rescueSnapshot } from "../control/snapshots/snapshot-copies.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export function createMoves(
  state: State,
  { sandboxes, replicas, driver, memory, transfers, diskHolders }: Runtime,
  scheduling: Pick<MovesDeps, "starts" | "fetchLoad" | "findVolumeNode">,
): Moves {
  const { log, clock, random, catalog, records, store, content } = state;
  const { transport, members, nodes, dirs, space, volumes, cluster } = state;
  const { swarm, paceUpload, chunks, startLists, inventory, spaceRpc } = state;
  const { receiver, collector, compress, files } = transfers;
  const { starts, fetchLoad, findVolumeNode } = scheduling;
  return new Moves({
    log: log.child({ module: "moves" }),
    clock,
    random,
    catalog,
    records,
    store,
    content,
    transport,
    members,
    nodes,
    space,
    volumes,
    cluster,
    swarm,
    paceUpload,
    chunks,
    startLists,
    inventory,
    sandboxes,
    diskHolders,
    replicas,
    driver,
    receiver,
    collector,
    compress,
    files,
    memory,
    starts,
    fetchLoad,
    findVolumeNode,
    snapshots: {
      listStranded: () => listStranded({ clock, catalog, records, nodes, spaceRpc }),
      rescue: (id, signal) =>
        rescueSnapshot({ clock, catalog, records, nodes, spaceRpc }, id, signal),
    },
    sandboxesDir: dirs.sandboxes,
    volumesDir: dirs.volumes,
  });
}
