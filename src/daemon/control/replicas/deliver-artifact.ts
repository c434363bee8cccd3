/** Brings the root filesystem of a replica to this node's disk. */
import {
  AppError,
  isAppError,
  IMAGE_IS_LOST,
  type ArtifactStore,
  type StoredArtifact,
  type TemplateRecord,
  type ArtifactRecord,
  type ChunkStore,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { Records } from "../records/records.ts";

export interface DeliverDeps extends NodeDeps<"clock" | "log" | "facts"> {
  readonly store: Pick<ArtifactStore, "find" | "verify" | "isSuspect" | "packed">;
  readonly space: Pick<Space, "reserve">;
  readonly swarm: Pick<Swarm, "fetch">;
  readonly records: Pick<Records, "get">;
  readonly jobLog: Pick<JobLog, "append">;
}

/**
 * Returns the artifact's file, after fetching it from other nodes if necessary.
 * @param isMade true if a replica already uses the artifact; its file may have been damaged since
 * @throws AppError artifact_not_found, artifact_source_missing, and errors of the swarm
 */
export async function deliverArtifact(
  deps: DeliverDeps,
  template: TemplateRecord,
  { isMade, signal }: { readonly isMade: boolean; readonly signal: AbortSignal },
): Promise<StoredArtifact> {
  const { store, swarm, records, jobLog, clock, facts } = deps;
  const id = template.artifact_id ?? "";
  const artifact = records.get("artifact", id);
  await unpackForDriver(deps, id, signal);
  const held = store.find(id);
  if (held !== undefined && held.digest === artifact?.digest) {
    const isTrusted = !isMade && !store.isSuspect(held.digest);
    if (isTrusted || (await isWhole(deps, held, signal))) return held;
  }
  if (artifact === undefined) throw new AppError("artifact_not_found", `artifact ${id} is gone`);
  const began = clock.monotonic();
  await swarm.fetch(artifact, { signal });
  const fetched = store.find(id);
  if (fetched === undefined) {
    throw new AppError("artifact_source_missing", `artifact ${id} is not on this node's disk`);
  }
  // The swarm publishes no holding for an artifact that shares the bytes of another one.
  if (facts.get("holding", id)?.complete !== true) {
    const { digest, sizeBytes: size_bytes } = fetched;
    await facts.put("holding", id, { artifact_id: id, digest, size_bytes, complete: true });
  }
  const seconds = ((clock.monotonic() - began) / 1_000).toFixed(1);
  const job = template.job_id ?? template.template_id;
  jobLog.append(job, "info", `${facts.nodeId} has fetched ${id} in ${seconds} s`);
  return fetched;
}

/** After a change of the driver, a replica may be due before the node has unpacked its image. */
async function unpackForDriver({ store, space }: DeliverDeps, id: string, signal: AbortSignal) {
  if (store.packed?.isEnabled !== false) return;
  const held = store.find(id);
  if (held?.isPacked !== true || store.isSuspect(held.digest)) return;
  const reserve = (bytes: number) => space.reserve(bytes, "build");
  await store.packed.unpack(held.digest, { signal, reserve });
}

export interface PrepareDeps extends Pick<DeliverDeps, "store" | "records" | "facts"> {
  readonly chunks: Pick<ChunkStore, "prepare" | "isPrepared">;
  readonly driver: Pick<RuntimeDriver, "capabilities">;
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
}

/**
 * Lets guests read the artifact of an on-demand template from other nodes.
 * @returns undefined if the replica is to be made on the whole file: that is here, the driver needs
 * it, or the job of a new template waits for its holders
 * @throws AppError fetch_failed, and as `ChunkStore.prepare`
 */
export async function prepareArtifact(
  { store, records, facts, chunks, driver, isHeldElsewhere }: PrepareDeps,
  { on_demand, status, artifact_id: id = "" }: TemplateRecord,
  signal: AbortSignal,
): Promise<StoredArtifact | undefined> {
  const artifact = records.get("artifact", id);
  if (on_demand !== true || status === "PENDING" || artifact === undefined) return undefined;
  const isLeaving = artifact.cleaned_by?.includes(facts.nodeId) === true;
  if (store.find(id)?.digest === artifact.digest && !isLeaving) return undefined;
  if (!chunks.isPrepared(artifact.digest) && !isHeldElsewhere(artifact)) {
    throw new AppError("fetch_failed", IMAGE_IS_LOST, { meta: { artifact_id: id } });
  }
  return driver.capabilities.onDemand ? chunks.prepare(artifact, { signal }) : undefined;
}

export async function isWhole(
  { store, facts, log }: Pick<DeliverDeps, "store" | "facts" | "log">,
  { digest, artifactId }: StoredArtifact,
  signal: AbortSignal,
): Promise<boolean> {
  try {
    await store.verify(digest, { signal });
    return true;
  } catch (error) {
    if (!isAppError(error, "artifact_corrupt")) throw error;
    log.error("an artifact is damaged and is being repaired", { artifact_id: artifactId });
    // Withdraws the claim to hold the artifact. The swarm publishes it again when the file is
    // complete.
    await facts.put("holding", artifactId, undefined);
    return false;
  }
}
