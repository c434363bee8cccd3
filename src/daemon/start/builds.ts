/** The part of the composition root that runs the jobs of templates, and the steps of builds. */
import type { RuntimeDriver } from "../../domain/index.ts";
import { serveJobRpc } from "../control/jobs/job-rpc.ts";
import { Variants } from "../control/templates/variants.ts";
import type { Egress } from "./egress.ts";
import { listRootfsPackages } from "../../images/rootfs-packages.ts";
import { forModule } from "./deps.ts";
import type { State } from "./state.ts";
import type { GuestMemory } from "../control/builds/build-guest.ts";
import { createStepBuilds } from "../control/builds/step-builds.ts";
import { BuildDisks } from "../control/builds/build-disks.ts";
import { StepCache } from "../control/builds/step-cache.ts";
import type { Uploads } from "../control/builds/uploads.ts";
import { changeArchive, listArchive, writeArchive } from "../../formats/archives.ts";
import { BuildsWorker } from "../control/templates/builds.ts";
import { createLoginCheck } from "../control/templates/check-login.ts";
import { inspectImage } from "../control/templates/inspect-image.ts";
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
  const { config, dirs } = state;
  const common = forModule(state, "steps");
  const limitBytes = config.build_cache_bytes;
  const stepCache = new StepCache({ ...common, driver, dir: dirs.builds, limitBytes });
  const buildDisks = new BuildDisks(driver);
  const steps = createStepBuilds({
    ...common,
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
  const { config, random, metrics, records, jobRpc } = state;
  const variants = new Variants({
    ...state,
    ...sourceDeps,
    jobDeadlineMs: config.job_deadline_ms,
    keepCredentials: (...input) => builds.keepCredentials(...input),
  });
  const builds: BuildsWorker = new BuildsWorker({
    ...forModule(state, "builds"),
    ...sourceDeps,
    ...(steps && { steps }),
    artifacts: images.artifacts,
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
    ...images,
    ...stepParts,
    builds,
    variants,
    checkLogin: createLoginCheck(sourceDeps.source, records),
    inspectImage: (request, call) =>
      inspectImage({ ...sourceDeps, records, random, nodes: state.nodes }, request, call),
  };
}
