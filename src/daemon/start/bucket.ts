/** The part of the composition root for the S3 bucket, loaded only when one is configured. */
import type { BucketFact, BucketService, NodeFact } from "../../domain/index.ts";
import { zlibCompressor as compress } from "../../gossip/index.ts";
import type { BucketRestore } from "../control/backups/restore.ts";
import { createBucketService } from "../control/bucket/bucket-service.ts";
import { BucketCheckpoints } from "../control/bucket/checkpoints.ts";
import { Collector } from "../control/bucket/collector.ts";
import { Entries } from "../control/bucket/entries.ts";
import { BucketImages } from "../control/bucket/images.ts";
import type { ItemSource } from "../control/bucket/items.ts";
import type { BucketEntry } from "../control/bucket/layout.ts";
import { LostSnapshots } from "../control/bucket/lost-snapshots.ts";
import { findOwnFolder } from "../control/bucket/own-folder.ts";
import { BucketSnapshots } from "../control/bucket/snapshots.ts";
import { Uploads } from "../control/bucket/uploads.ts";
import { createBucketWorker } from "../control/bucket/worker.ts";
import { quorumView } from "../control/cluster/cluster-view.ts";
import type { CheckpointHolder } from "../control/ownership/copies/holder.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import type { OpenedBucket } from "./bucket-files.ts";
import type { Runtime } from "./runtime.ts";
import type { Closers, State } from "./state.ts";

export interface BucketWork {
  readonly service: BucketService;
  readonly restore: BucketRestore;
  readonly holder: CheckpointHolder;
  readonly fact: () => BucketFact;
  /** Reports whether the bucket can bring back all files of the template or snapshot. */
  readonly holds: (templateId: string) => boolean;
  start(opened: Closers): void;
}

export function createBucketWork(
  state: State,
  { driver, replicas, transfers: { files: localFiles, snapshotLayers } }: Runtime,
  { files, bucket, log, close }: OpenedBucket,
): BucketWork {
  const { config, clock, random, metrics, queues, catalog, records, store } = state;
  const { content, members, nodes, mounts, cluster, paceUpload, provenances } = state;
  const isUser = ({ node_id, healthy, bucket: fact }: NodeFact): boolean =>
    node_id === nodes.self ||
    (healthy && fact?.key_id === bucket.key?.id && fact?.problem === undefined);
  const { hashChunks } = state.bulk;
  const graceMs = config.bucket_grace_ms;
  const ownFolder = () => findOwnFolder({ random, records, members });
  const listUsers = () => nodes.all().filter(isUser);
  const entries = new Entries({
    clock,
    paceUpload,
    files,
    bucket,
    compress,
    hashChunks,
    ownFolder,
  });
  const images = new BucketImages({
    catalog,
    records,
    store,
    provenances,
    files,
    graceMs,
    entries,
  });
  const snapshots = new BucketSnapshots({
    catalog,
    records,
    content,
    files,
    graceMs,
    entries,
    driver,
    replicas,
    localFiles,
    snapshotLayers,
  });
  const checkpoints = new BucketCheckpoints({
    records,
    files,
    bucket,
    ownFolder,
    entries,
    saved: state.inventory.saved,
  });
  const sources: ItemSource[] = [images, snapshots, checkpoints];
  const uploads = new Uploads({
    log,
    clock,
    queues,
    bucket,
    listUsers,
    entries,
    self: nodes.self,
    sources,
  });
  const repairAfterMs = config.on_demand_repair_after_ms;
  const lostSnapshots = new LostSnapshots({
    log,
    clock,
    random,
    catalog,
    records,
    nodes,
    files,
    listUsers,
    entries,
    images,
    repairAfterMs,
  });
  const findUnused = async (all: readonly BucketEntry[]) => {
    const found = sources.map((source) =>
      source.findUnused(all.filter(({ kind }) => kind === source.kind)),
    );
    return new Map((await Promise.all(found)).flat());
  };
  const worker = createBucketWorker({
    clock,
    queues,
    catalog,
    nodes,
    files,
    bucket,
    graceMs,
    listUsers,
    entries,
    uploads,
    lostSnapshots,
    collector: new Collector({
      log,
      clock,
      files,
      bucket,
      graceMs,
      ownFolder,
      entries,
      findUnused,
    }),
    isInTouch: () =>
      whyOutOfTouch({ mounts, cluster }) === "" &&
      quorumView({ cluster }).available &&
      catalog.quarantinedRows().length === 0,
  });
  const url = `${config.bucket_url.replace(/\/+$/, "")}/${config.bucket_prefix}`;
  metrics.bucket.watch(() => worker.fact());
  return {
    service: createBucketService({ bucket, ownFolder, entries, url, uploads }),
    restore: {
      list: () => entries.refresh(),
      image: (saved) => images.restore(saved),
      snapshot: (snapshot) => lostSnapshots.fetch(snapshot),
      checkpoints: (folder) => checkpoints.restore(folder),
    },
    holder: checkpoints,
    fact: () => worker.fact(),
    holds(templateId) {
      const template = records.get("template", templateId);
      const image = records.get("artifact", template?.artifact_id ?? "");
      if (template === undefined || !files.isAvailable(image?.digest ?? "")) return false;
      return template.kind === "template" || snapshots.isKnownIntact(template);
    },
    start(opened) {
      worker.start();
      opened.push(() => {
        close();
        return worker.stop();
      });
    },
  };
}
