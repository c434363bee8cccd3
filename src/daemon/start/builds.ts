/** The part of the composition root that makes artifacts from images. */
import { join } from "node:path";
import {
  KeyedLock,
  type ResolvedImage,
  type RootfsBuilder,
  type RuntimeDriver,
} from "../../domain/index.ts";
import { makeFolders } from "../../storage/durable.ts";
import { serveJobRpc } from "../control/jobs/job-rpc.ts";
import { Variants } from "../control/templates/variants.ts";
import type { Egress } from "./egress.ts";
import { readInjectionPlan } from "./injected-files.ts";
import { createArtifacts, type Artifacts } from "../control/artifacts/artifacts.ts";
import { createCleanup, type Cleanup } from "../control/artifacts/cleanup.ts";
import { isHeldElsewhere, isLedBy, type Builder } from "../control/artifacts/builder.ts";
import { neededBytes } from "../images/disk-space.ts";
import { ImageOrigins } from "../control/artifacts/image-origins.ts";
import { GraceTimes } from "../control/artifacts/grace-times.ts";
import { createRootfsBuilder } from "../images/rootfs-builder.ts";
import { listRootfsPackages } from "../images/rootfs-packages.ts";
import { createImageSource } from "../images/source/source.ts";
import { createConversions } from "./conversions.ts";
import { forModule } from "./deps.ts";
import { sourceOptions } from "./secrets.ts";
import type { State } from "./state.ts";
import type { GuestMemory } from "../control/builds/build-guest.ts";
import { createStepBuilds } from "../control/builds/step-builds.ts";
import { BuildDisks } from "../control/builds/build-disks.ts";
import { StepCache } from "../control/builds/step-cache.ts";
import { createClusterUploads } from "../control/builds/upload-rpc.ts";
import { Uploads, projectUploadName } from "../control/builds/uploads.ts";
import { changeArchive, listArchive, writeArchive } from "../../formats/archives.ts";
import { BuildsWorker } from "../control/templates/builds.ts";
import { createLoginCheck } from "../control/templates/check-login.ts";
import { inspectImage } from "../control/templates/inspect-image.ts";
import type { TemplateServiceDeps } from "../control/templates/template-service.ts";
import type { WorkQueue } from "../work/work-queue.ts";
import type { BuildDeps } from "../control/templates/job-run.ts";

/** Everything that makes and removes artifacts on this node. */
export interface Work {
  readonly artifacts: Artifacts;
  readonly builds: BuildsWorker;
  readonly origins: ImageOrigins;
  readonly variants: Variants;
  readonly checkLogin: TemplateServiceDeps["checkLogin"];
  readonly inspectImage: TemplateServiceDeps["inspectImage"];
  readonly cleanup: Cleanup;
  readonly grace: GraceTimes;
  /** Serialises, by artifact id, whatever creates or removes its bytes. */
  readonly files: KeyedLock;
  /** Starts to fetch the states of held images' layers. Absent without a chunk store. */
  readonly followStates?: () => WorkQueue;
  /** Absent where no steps of builds run. */
  readonly stepCache?: StepCache;
  readonly uploads?: Uploads;
  readonly buildDisks?: BuildDisks;
}

/** Guests in which steps run. */
interface Guests extends Pick<Egress, "egress" | "buildEgress" | "secretKeys"> {
  readonly driver: RuntimeDriver;
  readonly memory: GuestMemory;
}

export async function openBuilds(state: State, runtime: Guests): Promise<Work> {
  const { config, log, clock, random } = state;
  const source = createImageSource({
    clock,
    random,
    log: log.child({ module: "source" }),
    options: await sourceOptions(config),
    locateUpload: (hash, project) => made.uploads.locate(projectUploadName(project, hash)),
  });
  const scratch = (jobId: string) => join(state.dirs.work, `job-${jobId}`);
  const { buildDisks, ...made } = openSteps(state, runtime);
  await made.uploads.load();
  const work = createBuilds(state, {
    ...made,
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
  return { ...work, buildDisks };
}

/** Creates what runs the steps of builds. */
function openSteps(state: State, { driver, memory, egress, buildEgress, secretKeys }: Guests) {
  const { config, dirs } = state;
  const common = forModule(state, "steps");
  const limitBytes = config.build_cache_bytes;
  const stepCache = new StepCache({ ...common, driver, dir: dirs.builds, limitBytes });
  state.buildCache.bytes = () => stepCache.bytes;
  const uploads = new Uploads({ ...common, dir: dirs.uploads });
  uploads.cluster = createClusterUploads({ ...state, own: uploads });
  const buildDisks = new BuildDisks(driver);
  const steps = createStepBuilds({
    ...common,
    buildDisks,
    driver,
    memory,
    cache: stepCache,
    egress,
    buildEgress,
    secretKeys,
    archives: { list: listArchive, change: changeArchive, write: writeArchive },
    listPackages: listRootfsPackages,
    upload: (hash) => uploads.read(hash),
    sandboxesDir: dirs.sandboxes,
  });
  return { steps, stepCache, uploads, buildDisks };
}

interface SourceDeps extends Pick<
  BuildDeps,
  "source" | "scratchDir" | "dropScratch" | "planInjection" | "steps"
> {
  readonly builder: RootfsBuilder;
  readonly stepCache?: StepCache;
  readonly uploads?: Uploads;
}

/** Creates the build workers over any image source and any builder. */
export function createBuilds(
  state: State,
  { builder, stepCache, uploads, ...sourceDeps }: SourceDeps,
): Work {
  const { config, clock, random, metrics, records, space, jobRpc, diskRpc } = state;
  const isBuilding = (builder: Builder) =>
    isLedBy(
      records.get("leader", builder.template_id),
      records.get("session", builder.node_id),
      builder,
    );
  const files = new KeyedLock();
  const grace = new GraceTimes(clock, config.artifact_grace_ms);
  const cleanup = createCleanup({
    ...forModule(state, "gc"),
    confirmHolding: (nodeId, { artifact_id, digest }) => diskRpc.holds(nodeId, artifact_id, digest),
    isBuilding,
    graceMs: config.artifact_grace_ms,
    grace,
    files,
  });
  const reserveSpace = (image: Pick<ResolvedImage, "layers">) =>
    space.reserve(neededBytes(image), "build");
  const layers = createConversions(state, builder, reserveSpace);
  const artifacts = createArtifacts({
    ...forModule(state, "artifacts"),
    cleanup,
    files,
    builder,
    conversions: layers?.conversions,
    reserveSpace,
    isBuilding,
    confirmBuilding: async (builder) =>
      isLedBy(
        await state.records.read("leader", builder.template_id),
        await state.records.read("session", builder.node_id),
        builder,
      ),
    isHeldElsewhere: (artifact) => isHeldElsewhere(state, state.nodeId, artifact),
  });
  // No job shows the waits of a pull for a start or a repair.
  const waiter = { pause: () => undefined, resume: () => Promise.resolve() };
  const origins = new ImageOrigins({
    ...forModule(state, "images"),
    ...sourceDeps,
    artifacts,
    concurrency: config.concurrent_builds,
    withRoom: (work, signal) =>
      state.spaceWaits.run(work, { signal, waiter, limitMs: config.job_deadline_ms }),
  });
  state.imageSupply.pullFrom(origins);
  const variants = new Variants({
    ...state,
    ...sourceDeps,
    jobDeadlineMs: config.job_deadline_ms,
    keepCredentials: (...input) => builds.keepCredentials(...input),
  });
  const builds: BuildsWorker = new BuildsWorker({
    ...forModule(state, "builds"),
    ...sourceDeps,
    artifacts,
    variants,
    concurrency: config.concurrent_builds,
    onJobEnd: (job) => metrics.jobEnded(job),
    fetchCredentials: (job) => jobRpc.credentials(job),
    // A node of 0.4.0 refuses this request. The registry then sends the manifest again.
    fetchManifest: async ({ submitted_to: nodeId = state.nodeId }, key) =>
      nodeId !== state.nodeId && state.isUp(nodeId)
        ? jobRpc.manifest(nodeId, key).catch(() => undefined)
        : undefined,
  });
  serveJobRpc({
    ...state,
    findManifest: sourceDeps.source.findManifest,
    getCredentials: (jobId) => builds.getCredentials(jobId),
  });
  return {
    artifacts,
    builds,
    variants,
    origins,
    checkLogin: createLoginCheck(sourceDeps.source, records),
    inspectImage: (request, call) =>
      inspectImage({ ...sourceDeps, records, random, nodes: state.nodes }, request, call),
    cleanup,
    grace,
    files,
    ...(layers && { followStates: layers.followStates }),
    ...(stepCache === undefined ? {} : { stepCache }),
    ...(uploads === undefined ? {} : { uploads }),
  };
}
