/** The part of the composition root that stores, sends and receives the files of saved guests. */
import type { CheckpointFiles, RuntimeDriver } from "../../domain/index.ts";
import { ContentCollector } from "../control/content/collector.ts";
import { SnapshotLayers, type SnapshotLayerDeps } from "../control/replicas/snapshot-layers.ts";
import { ContentSources } from "../control/transfer/content-sources.ts";
import type { Compressors, TransferDeps } from "../control/transfer/deps.ts";
import { Receiver } from "../control/transfer/receiver.ts";
import type { State } from "./state.ts";

export interface Transfers extends Pick<TransferDeps, "files" | "compress"> {
  readonly receiver: Receiver;
  readonly sources: ContentSources;
  readonly collector: ContentCollector;
  readonly snapshotLayers: SnapshotLayers;
}

export function createTransfers(
  state: State,
  {
    driver,
    checkpointFiles: files,
    compress,
  }: { driver: RuntimeDriver; checkpointFiles: CheckpointFiles; compress?: Compressors },
  findReplica: SnapshotLayerDeps["findReplica"],
): Transfers {
  const { clock, nodeId, queues, catalog, records, store } = state;
  const { content, transport, members, nodes, space, paceUpload } = state;
  const log = state.log.child({ module: "transfer" });
  const receiver = new Receiver({
    log,
    clock,
    store,
    content,
    space,
    paceUpload,
    driver,
    files,
    compress,
  });
  const sources = new ContentSources({
    log,
    clock,
    content,
    transport,
    members,
    nodes,
    space,
    paceUpload,
    files,
    compress,
    openBucketSource: state.openedBucket?.files.openSource,
  });
  const snapshotLayers = new SnapshotLayers({
    catalog,
    records,
    content,
    members,
    nodes,
    driver,
    files,
    receiver,
    sources,
    sandboxesDir: state.dirs.sandboxes,
    findReplica,
  });
  return {
    files,
    compress,
    receiver,
    sources,
    snapshotLayers,
    collector: new ContentCollector({ clock, nodeId, queues, catalog, records, content }),
  };
}
