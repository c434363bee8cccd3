/**
 * The part of the composition root that moves sandboxes and volumes, and lets them outlive their
 * node.
 */
import { join } from "node:path";
import type { MovesDeps } from "../control/ownership/moves/deps.ts";
import { Moves } from "../control/ownership/moves/moves.ts";
import { listStranded, rescueSnapshot } from "../control/snapshots/snapshot-copies.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";
import type { DurabilityDeps } from "../control/ownership/copies/deps.ts";
import { Durability } from "../control/ownership/copies/durability.ts";
import type { BucketWork } from "./bucket.ts";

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

export function createDurability(
  state: State,
  { sandboxRpc, volumeService, cleanupPlans }: Runtime,
  { shared }: Moves,
  bucket: BucketWork | undefined,
): Durability {
  const { closing, owners, background, sandboxes, diskHolders, replicas } = shared;
  const { driver, receiver, collector, memory, starts, fetchLoad } = shared;
  const { findVolumeNode, snapshots, sandboxesDir, volumesDir, files, compress } = shared;
  const { log, clock, random, queues, catalog, records, hub, store, content } = state;
  const { folders, transport, members, nodes, isUp, catchUp, space, volumes } = state;
  const { cluster, swarm, paceUpload, chunks, startLists, inventory, quotas } = state;
  const deps: DurabilityDeps = {
    closing,
    owners,
    background,
    sandboxes,
    volumes,
    diskHolders,
    inventory,
    replicas,
    driver,
    receiver,
    collector,
    memory,
    starts,
    fetchLoad,
    findVolumeNode,
    startLists,
    chunks,
    swarm,
    snapshots,
    sandboxesDir,
    volumesDir,
    cluster,
    clock,
    log: log.child({ module: "durability" }),
    catalog,
    records,
    nodes,
    files,
    compress,
    space,
    paceUpload,
    content,
    members,
    transport,
    random,
    store,
    moveDeps: shared,
    queues,
    hub,
    folders,
    isUp,
    catchUp,
    quotas,
    sandboxRpc,
    volumeService,
    cleanupPlans,
    copiesDir: join(state.dataDir, "copies"),
    externalHolders: () => (bucket === undefined ? [] : [bucket.holder]),
    repairAfterMs: state.config.durable_repair_after_ms,
  };
  return new Durability(deps, hub);
}
