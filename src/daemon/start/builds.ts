/** The part of the composition root that runs the jobs of templates, and the steps of builds. */
import type { RuntimeDriver } from "../../domain/index.ts";
import { serveJobRpc } from "../control/jobs/job-rpc.ts";
import { Variants } from "../control/templates/variants.ts";
import type { Egress } from "./egress.ts";
import { listRootfsPackages } from "../../images/rootfs-packages.ts";
import type { State } from "./state.ts";
import type { GuestMemory } from "../control/builds/build-guest.ts";
import { createStepBuilds } from "../control/builds/step-builds.ts";
import { BuildDisks } from "../control/builds/build-disks.ts";
import { StepCache } from "../control/builds/step-cache.ts";
import type { Uploads } from "../control/builds/uploads.ts";
import { changeArchive, listArchive, writeArchive } from "../../formats/archives.ts";
import { BuildsWorker } from "../control/templates/builds.ts";
import { inspectImage, createLoginCheck } from "../control/templates/inspect-image.ts";
import type { TemplateServiceDeps } from "../control/templates/template-service.ts";
import type { BuildDeps } from "../control/templates/job-run.ts";
import type { Images } from "./images.ts";

/** Everything that makes and removes artifacts on this node. */
export interface Work extends Omit<Images, "sourceDeps"> {
  readonly builds: BuildsWorker;
  readonly variants: Variants;
  readonly checkLogin: TemplateServiceDeps["checkLogin"];
  readonly inspectImage: TemplateServiceDeps["inspectImage"];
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

type Steps = Pick<BuildDeps, "steps"> & Pick<Work, "stepCache" | "uploads" | "buildDisks">;

/** Creates what runs the steps of builds. */
export function createSteps(
  state: State,
  { driver, memory, egress, buildEgress, secretKeys }: Guests,
  uploads: Uploads,
) {
  const { imageSupply, config, log, clock, random, bulk, records, facts } = state;
  const { store, folders, isolateGuests, readNodeCertificates, dirs } = state;
  const { space, swarm, provenances, projects, projectSuspensions, quotas } = state;
  const limitBytes = config.build_cache_bytes;
  const stepCache = new StepCache({
    log: log.child({ module: "steps" }),
    clock,
    random,
    folders,
    driver,
    dir: dirs.builds,
    limitBytes,
  });
  const buildDisks = new BuildDisks(driver);
  const steps = createStepBuilds({
    imageSupply,
    clock,
    random,
    bulk,
    records,
    facts,
    store,
    folders,
    isolateGuests,
    readNodeCertificates,
    projectSuspensions,
    space,
    swarm,
    provenances,
    projects,
    quotas,
    files: state.artifactLocks,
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

export function createBuilds(
  state: State,
  { sourceDeps, ...images }: Images,
  { steps, ...stepParts }: Steps = {},
): Work {
  const { projectSuspensions, jobLog, config, log, clock, random } = state;
  const { metrics, queues, catalog, records, facts, transport, members } = state;
  const { nodes, leaderships, spaceWaits, jobRpc, templateQuota } = state;
  const { source, scratchDir, dropScratch, planInjection } = sourceDeps;
  const variants = new Variants({
    jobLog,
    clock,
    random,
    queues,
    catalog,
    records,
    nodes,
    source,
    scratchDir,
    dropScratch,
    jobDeadlineMs: config.job_deadline_ms,
    keepCredentials: (...input) => builds.keepCredentials(...input),
  });
  const builds: BuildsWorker = new BuildsWorker({
    projectSuspensions,
    jobLog,
    log: log.child({ module: "builds" }),
    clock,
    queues,
    catalog,
    records,
    facts,
    nodes,
    leaderships,
    spaceWaits,
    templateQuota,
    source,
    scratchDir,
    dropScratch,
    planInjection,
    steps,
    artifacts: images.artifacts,
    variants,
    concurrency: config.concurrent_builds,
    onJobEnd: (job) => metrics.jobEnded(job),
    fetchCredentials: (job) => jobRpc.credentials(job),
    // If the request fails, the registry sends the manifest again.
    fetchManifest: async ({ submitted_to: nodeId = state.nodeId }, key) =>
      nodeId !== state.nodeId && state.isUp(nodeId)
        ? jobRpc.manifest(nodeId, key).catch(() => undefined)
        : undefined,
  });
  serveJobRpc({
    jobLog,
    records,
    transport,
    members,
    findManifest: source.findManifest,
    getCredentials: (jobId) => builds.getCredentials(jobId),
  });
  return {
    ...images,
    ...stepParts,
    builds,
    variants,
    checkLogin: createLoginCheck(source, records),
    inspectImage: (request, call) =>
      inspectImage({ source, scratchDir, dropScratch, records, random, nodes }, request, call),
  };
}
