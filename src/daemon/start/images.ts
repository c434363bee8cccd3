/** The part of the composition root that converts, supplies and removes images. It needs no guest. */
import { join } from "node:path";
import type { KeyedLock, ResolvedImage, RootfsBuilder } from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import { readInjectionPlan } from "./injected-files.ts";
import { createArtifacts, type Artifacts } from "../control/artifacts/artifacts.ts";
import { createCleanup, type Cleanup } from "../control/artifacts/cleanup.ts";
import { isHeldElsewhere, isLedBy, type Builder } from "../control/artifacts/builder.ts";
import { neededBytes } from "../../images/disk-space.ts";
import { ImageOrigins } from "../control/artifacts/image-origins.ts";
import { GraceTimes } from "../control/artifacts/grace-times.ts";
import { createRootfsBuilder } from "../../images/rootfs-builder.ts";
import { createImageSource } from "../../images/source/source.ts";
import { sourceOptions } from "./secrets.ts";
import type { BaseState } from "./state.ts";
import { type Uploads, projectUploadName } from "../control/builds/uploads.ts";
import type { WorkQueue } from "../../system/work/work-queue.ts";
import type { BuildDeps } from "../control/templates/job-run.ts";
import { ImageSupply } from "../control/artifacts/image-supply.ts";
import { FileLayerStates } from "../../storage/index.ts";
import { startFollowingStates } from "../control/artifacts/layers/follow-states.ts";
import { LayerExchange } from "../control/artifacts/layers/layer-exchange.ts";
import { RunningConversions } from "../control/artifacts/layers/running-conversions.ts";
import {
  PackedConversions,
  type PackedConversionDeps,
} from "../control/artifacts/packed-conversions.ts";

type SourceDeps = Pick<BuildDeps, "source" | "scratchDir" | "dropScratch" | "planInjection">;

export interface Images {
  readonly sourceDeps: SourceDeps;
  readonly artifacts: Artifacts;
  readonly origins: ImageOrigins;
  readonly imageSupply: ImageSupply;
  readonly cleanup: Cleanup;
  readonly grace: GraceTimes;
  /** Serialises, by artifact id, whatever creates or removes its bytes. */
  readonly files: KeyedLock;
  /** Starts to fetch the states of held images' layers. Absent without a chunk store. */
  readonly followStates?: () => WorkQueue;
}

export async function openImages(state: BaseState, uploads: Uploads): Promise<Images> {
  const { config, log, clock, random } = state;
  const source = createImageSource({
    clock,
    random,
    log: log.child({ module: "source" }),
    options: await sourceOptions(config),
    locateUpload: (hash, project) => uploads.locate(projectUploadName(project, hash)),
  });
  const scratch = (jobId: string) => join(state.dirs.work, `job-${jobId}`);
  return createImages(state, {
    source,
    builder: createRootfsBuilder({ clock }),
    scratchDir: async (jobId) => {
      await makeFolders(scratch(jobId), 0o700);
      return scratch(jobId);
    },
    dropScratch: (jobId) => state.folders.remove(scratch(jobId)),
    planInjection: (request) =>
      readInjectionPlan(request, { caFile: config.ca_file, envdPath: config.envd_path }),
  });
}

/** Undefined on a host without a chunk store. Call it before chunks are first collected. */
function createConversions(
  state: BaseState,
  { packed: builder }: RootfsBuilder,
  reserveSpace: PackedConversionDeps["reserveSpace"],
) {
  const { clock, nodeId, queues, catalog, records, store, transport, members, isUp } = state;
  const log = state.log.child({ module: "layers" });
  const { packed } = store;
  if (packed === undefined || builder === undefined) return undefined;
  const states = new FileLayerStates({ clock, store, packed });
  const running = new RunningConversions(clock);
  const exchange = new LayerExchange({
    log,
    clock,
    transport,
    members,
    isUp,
    packed,
    states,
    running,
    offers: state.cluster.swarm,
  });
  return {
    conversions: new PackedConversions({
      log,
      clock,
      nodeId,
      packed,
      states,
      running,
      exchange,
      builder,
      reserveSpace,
    }),
    followStates: () =>
      startFollowingStates({ nodeId, queues, catalog, records, store, states, exchange }),
  };
}

/** Works over any image source and any builder. */
export function createImages(
  state: BaseState,
  { builder, ...sourceDeps }: SourceDeps & { readonly builder: RootfsBuilder },
): Images {
  const { config, log, clock, random, nodeId, catalog, records, facts, store, folders } = state;
  const { nodes, isUp, isInTouch, space, pins, artifactHolds, artifactLocks: files } = state;
  const { swarm, isInBucket, provenances, onDemand, imageDamage, holderRpc } = state;
  const { source, scratchDir, dropScratch, planInjection } = sourceDeps;
  const isBuilding = (builder: Builder) =>
    isLedBy(
      records.get("leader", builder.template_id),
      records.get("session", builder.node_id),
      builder,
    );
  const grace = new GraceTimes(clock, config.artifact_grace_ms);
  const cleanup = createCleanup({
    log: log.child({ module: "gc" }),
    clock,
    catalog,
    records,
    facts,
    store,
    nodes,
    isInTouch,
    pins,
    artifactHolds,
    onDemand,
    confirmHolding: (nodeId, { artifact_id, digest }) =>
      holderRpc.holds(nodeId, artifact_id, digest),
    isBuilding,
    graceMs: config.artifact_grace_ms,
    grace,
    files,
  });
  const reserveSpace = (image: Pick<ResolvedImage, "layers">, knownBytes = Infinity) =>
    space.reserve(Math.min(neededBytes(image), knownBytes), "build");
  const layers = createConversions(state, builder, reserveSpace);
  const artifacts = createArtifacts({
    log: log.child({ module: "artifacts" }),
    clock,
    random,
    catalog,
    records,
    facts,
    store,
    folders,
    nodes,
    provenances,
    cleanup,
    files,
    builder,
    conversions: layers?.conversions,
    reserveSpace,
    isBuilding,
    confirmBuilding: async (builder) =>
      isLedBy(
        await records.read("leader", builder.template_id),
        await records.read("session", builder.node_id),
        builder,
      ),
    isHeldElsewhere: (artifact) =>
      isHeldElsewhere({ clock, catalog, nodes, isInBucket }, nodeId, artifact),
  });
  // No job shows the waits of a pull for a start or a repair.
  const waiter = { pause: () => undefined, resume: () => Promise.resolve() };
  const origins = new ImageOrigins({
    log: log.child({ module: "images" }),
    clock,
    random,
    records,
    provenances,
    source,
    scratchDir,
    dropScratch,
    planInjection,
    artifacts,
    concurrency: config.concurrent_builds,
    withRoom: (work, signal) =>
      state.spaceWaits.run(work, { signal, waiter, limitMs: config.job_deadline_ms }),
  });
  const imageSupply = new ImageSupply({
    log: log.child({ module: "images" }),
    clock,
    nodeId,
    catalog,
    records,
    facts,
    store,
    isUp,
    swarm,
    onDemand,
    imageDamage,
    origins,
    isHeldElsewhere: (artifact) =>
      isHeldElsewhere({ clock, catalog, nodes, isInBucket }, nodeId, artifact),
    isCached: async (digest) => (await state.chunkServices?.chunks.cachedShare(digest)) === 1,
  });
  return {
    sourceDeps,
    artifacts,
    origins,
    imageSupply,
    cleanup,
    grace,
    files,
    ...(layers && { followStates: layers.followStates }),
  };
}
