/**
 * Delivers a snapshot to other nodes, on a node that has its files. Offers the files to these
 * nodes, and lists them and the wanted nodes in the snapshot's record. The replica workers of
 * these nodes do the rest. Every step can be repeated, so after a crash the work begins again.
 */
import {
  AppError,
  assertDeliverable,
  deliveryError,
  deliveryProgress,
  frozenArtifactId,
  isActiveJob,
  timestampNow,
  type ArtifactStore,
  type DeliveryProgress,
  type DriverSnapshot,
  type Frozen,
  type JobRecord,
  type RuntimeDriver,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { publishFile, type PublisherDeps } from "../artifacts/publish-file.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas } from "../records/records.ts";
import { describeFrozen } from "../replicas/describe-frozen.ts";
import { SnapshotLayers } from "../replicas/snapshot-layers.ts";
import type { CommitSteps } from "./commit-work.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";

export interface DeliveryWorkDeps extends PublisherDeps, NodeDeps<"catalog" | "nodes"> {
  readonly store: PublisherDeps["store"] & Pick<ArtifactStore, "find">;
  readonly replicas: Pick<ReplicasWorker, "snapshot">;
  readonly driver: RuntimeDriver;
  readonly snapshotLayers: Pick<SnapshotLayers, "offer">;
}

/** Progress in percent while waiting for the nodes. */
const COPYING = { from: 70, to: 99 } as const;

/**
 * Resolves when every node of the job has the snapshot.
 * @throws AppError snapshot_not_found, snapshot_deleting, wrong_status,
 * snapshot_operation_in_progress, template_has_no_ready_replica, snapshot_not_delivered, …
 */
export async function deliver(
  deps: DeliveryWorkDeps,
  job: JobRecord,
  steps: CommitSteps,
): Promise<void> {
  steps.signal.throwIfAborted();
  await steps.enter("GENERATING_JSON", 10);
  const claimed = await claim(deps, job);
  const frozen = await publishFrozen(deps, claimed, steps);
  await widen(deps, job, frozen);
  const progress = await awaitCopies(deps, job, steps);
  const error = deliveryError(progress);
  if (error !== undefined) throw error;
}

/**
 * Names the job in the snapshot's record. From then on a deletion finds the job, and no second
 * delivery can begin.
 * @throws AppError snapshot_not_found, snapshot_deleting, wrong_status,
 * snapshot_operation_in_progress
 */
async function claim({ records }: DeliveryWorkDeps, job: JobRecord): Promise<TemplateRecord> {
  const { job_id: jobId, resource_id: id } = job;
  for (;;) {
    const seen = records.get("template", id)?.job_id ?? "";
    const other = seen === "" || seen === jobId ? undefined : await records.read("job", seen);
    if (other !== undefined && isActiveJob(other)) {
      throw new AppError(
        "snapshot_operation_in_progress",
        `snapshot ${id} is still in use by operation ${seen} (${other.operation})`,
        { meta: { operation_id: seen } },
      );
    }
    const claimed = await records.update("template", id, (now) =>
      (now?.job_id ?? "") === seen ? { ...assertDeliverable(now), job_id: jobId } : undefined,
    );
    if (assertDeliverable(claimed).job_id === jobId) return assertDeliverable(claimed);
  }
}

/** Offers the snapshot's layers. Where there can be none, its files become artifacts. */
async function publishFrozen(
  deps: DeliveryWorkDeps,
  snapshot: TemplateRecord,
  { signal, enter, say }: CommitSteps,
): Promise<Frozen> {
  const { records, store, driver, replicas } = deps;
  const { template_id: id, frozen, generation } = snapshot;
  const isHere = ({ artifact_id }: Frozen["files"][number]): boolean => {
    const artifact = records.get("artifact", artifact_id);
    return artifact?.status === "READY" && store.find(artifact_id)?.digest === artifact.digest;
  };
  if (frozen?.files.every(isHere) === true) return frozen;
  const made: DriverSnapshot | undefined = replicas.snapshot(id);
  if (made === undefined) {
    throw new AppError("template_has_no_ready_replica", `the files of ${id} are not on this node`);
  }
  const layered = await deps.snapshotLayers.offer(snapshot, made, signal);
  if (layered !== undefined) return layered.frozen;
  const { files, description, release } = await driver.exportSnapshot(made, { signal });
  const named = files.map((file) => ({ ...file, artifact_id: frozenArtifactId(id, file.name) }));
  try {
    // Names the files in the job before they exist, so that they never count as orphans.
    await enter("GENERATING_JSON", 40, { artifact_ids: named.map((file) => file.artifact_id) });
    for (const file of named) {
      const { artifact_id } = file;
      signal.throwIfAborted();
      const about = { artifact_id, build_key: `frozen:${artifact_id}` };
      await publishFile(deps, file, about);
    }
  } finally {
    await release?.();
  }
  say(`published as artifacts: ${named.map((file) => file.artifact_id).join(", ")}`);
  return describeFrozen(made, { generation, templateId: made.templateId }, description, named);
}

/** Adds the nodes to the record, which makes them fetch the snapshot. */
async function widen(
  { records, clock }: DeliveryWorkDeps,
  { job_id: jobId, resource_id: id, target_nodes = [] }: JobRecord,
  frozen: Frozen,
): Promise<void> {
  const at = timestampNow(clock);
  const union = (nodes: readonly string[]) => [...new Set([...nodes, ...target_nodes])].sort();
  await records.update("template", id, (now) => {
    const snapshot = assertDeliverable(now);
    if (snapshot.job_id !== jobId) {
      throw new AppError(
        "snapshot_operation_in_progress",
        `snapshot ${id} is in use by another operation`,
      );
    }
    const desired_nodes = union(snapshot.desired_nodes);
    // An empty scope already means every node.
    const scope = snapshot.distribution_scope ?? [];
    const distribution_scope = scope.length === 0 ? [] : union(scope);
    return { ...snapshot, frozen, desired_nodes, distribution_scope, updated_at: at };
  });
}

/** Waits until each node's replica is READY, or has failed for good. */
async function awaitCopies(
  deps: DeliveryWorkDeps,
  job: JobRecord,
  { signal, enter, say }: CommitSteps,
): Promise<DeliveryProgress> {
  const { catalog, nodes, records } = deps;
  const { resource_id: id, target_nodes: targets = [] } = job;
  // Failures from before this start are retried automatically, so only their new result counts.
  const failedBefore = new Set(
    [...catalog.list("replica", { id })].flatMap(({ value, owner, version }) =>
      value?.status === "FAILED" ? [`${owner} ${version}`] : [],
    ),
  );
  const replicas = () =>
    [...catalog.list("replica", { id })].flatMap(({ value, owner, version }) =>
      value === undefined || failedBefore.has(`${owner} ${version}`) ? [] : [value],
    );
  let wake: () => void = () => undefined;
  const off = [
    catalog.subscribe((entry) => {
      if (entry.id === id) wake();
    }),
    nodes.onChange(() => wake()),
  ];
  const onAbort = () => wake();
  signal.addEventListener("abort", onAbort);
  try {
    for (let lastLogged = ""; ;) {
      const changed = new Promise<void>((resolve) => (wake = resolve));
      signal.throwIfAborted();
      assertDeliverable(records.get("template", id));
      const seen = deliveryProgress(job, replicas(), (node) => nodes.get(node));
      const { ready, failed, waiting } = seen;
      const counts = { ready_node_count: ready.length, failed_node_count: failed.length };
      const text = `${ready.length} of ${targets.length} nodes have it`;
      if (text !== lastLogged || waiting.length === 0) {
        const share = ready.length / Math.max(1, targets.length);
        const percent = Math.floor(COPYING.from + share * (COPYING.to - COPYING.from));
        await enter("DISTRIBUTING", percent, counts);
        if (text !== lastLogged) say(text);
        lastLogged = text;
      }
      if (waiting.length === 0) return seen;
      await changed;
    }
  } finally {
    for (const stop of off) stop();
    signal.removeEventListener("abort", onAbort);
  }
}

/**
 * Cleans up after a failed or cancelled delivery. Files that the record does not name are released.
 * After a cancellation, nodes without the snapshot are removed from the record.
 */
export async function dropDelivery(
  deps: Pick<DeliveryWorkDeps, "records" | "catalog"> & {
    readonly release: (artifactId: string, except: { readonly jobId: string }) => Promise<void>;
  },
  { job_id: jobId, resource_id: id }: JobRecord,
  isCancelled: boolean,
): Promise<void> {
  const { records, catalog } = deps;
  const job = await records.read("job", jobId);
  if (isCancelled) {
    const ready = new Set(
      listReplicas(catalog, id)
        .filter(({ status }) => status === "READY")
        .map(({ node_id }) => node_id),
    );
    const isKept = (node: string) => ready.has(node) || job?.target_nodes?.includes(node) !== true;
    await records.update("template", id, (now) => {
      if (now === undefined || now.job_id !== jobId || now.status === "DELETING") return undefined;
      const desired_nodes = now.desired_nodes.filter(isKept);
      const scope = (now.distribution_scope ?? []).filter(isKept);
      // An empty scope would mean every node.
      return scope.length === 0 ? undefined : { ...now, desired_nodes, distribution_scope: scope };
    });
  }
  const named = records.get("template", id)?.frozen?.files ?? [];
  for (const artifactId of job?.artifact_ids ?? []) {
    if (named.some((file) => file.artifact_id === artifactId)) continue;
    if (records.get("artifact", artifactId) !== undefined) {
      await deps.release(artifactId, { jobId });
    }
  }
}
