/** The part of a template's job that makes its root filesystem from steps. */
import { createHash } from "node:crypto";
import {
  AppError,
  type ArtifactRecord,
  type CreateFromImageRequest,
  EMULATION_HINT,
  type ImageSource,
  type JobPhase,
  type JobRecord,
  type RegistryCredentials,
  type ResolvedImage,
  type RootfsBuildProgress,
  SCRATCH,
  type StoredBuild,
  type Waiter,
  architectureField,
  imageInfo,
  isLoginFor,
  parseStoredBuild,
  isRegistryImage,
  unsupportedError,
  packUdpPorts,
} from "../../../domain/index.ts";
import type { Builder } from "../artifacts/builder.ts";
import type { Artifacts, InjectionPlan } from "../artifacts/artifacts.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { findReach } from "../records/project-reach.ts";
import type { StepBuildHooks, StepBuilds } from "../builds/step-builds.ts";
import { listBuilders } from "./job-capacity.ts";
import {
  listBuildSources,
  listJobCandidates,
  readVariant,
  toPlatform,
  tryArchitectures,
} from "./platforms.ts";
import type { ProgressReporter } from "./progress.ts";

interface StepsDeps extends NodeDeps<"records" | "nodes"> {
  readonly source: ImageSource;
  readonly artifacts: Artifacts;
  readonly jobLog: JobLog;

  readonly scratchDir: (jobId: string) => Promise<string>;
  readonly planInjection: (request: CreateFromImageRequest) => Promise<InjectionPlan>;
  readonly steps?: StepBuilds;
}

interface StepsInput {
  readonly signal: AbortSignal;
  readonly credentials: RegistryCredentials | undefined;
  readonly builder: Builder;
  readonly progress: ProgressReporter;
  /** Runs the conversion of an image, and repeats it after a wait for disk space. */
  readonly convert: <T>(work: (waiter: Waiter) => Promise<T>) => Promise<T>;
  readonly enter: (phase: JobPhase, change?: Partial<JobRecord>) => Promise<JobRecord>;
}

/** With these fields, a stage's image has the artifact that a pull of it has. */
const AS_PULLED: Partial<CreateFromImageRequest> = {
  on_demand: true,
  container_overrides: { command: [], args: [] },
};

/** An image without files, of any platform. */
function emptyImage(architecture: string): ResolvedImage {
  const config = {
    ...toPlatform(architecture),
    working_dir: "",
    user: "",
    entrypoint: [],
    cmd: [],
    env: [],
    exposed_ports: [],
    labels: {},
  };
  return {
    digest: `sha256:${createHash("sha256")
      .update(SCRATCH + (architectureField(config).architecture ?? ""))
      .digest("hex")}`,
    reference: SCRATCH,
    config,
    layers: [],
    async *openLayer() {
      // There is none.
    },
    close: () => Promise.resolve(),
  };
}

const isForImage = ({ stages }: StoredBuild, reference: string): boolean =>
  isLoginFor(stages.find(({ image }) => image !== undefined)?.image ?? "", reference);

export async function resolveStageImage(
  deps: Pick<StepsDeps, "source" | "records" | "scratchDir">,
  {
    job,
    build,
    reference,
    architecture,
  }: { job: JobRecord; build: StoredBuild; reference: string; architecture: string },
  { credentials, signal }: Pick<StepsInput, "credentials" | "signal">,
): Promise<ResolvedImage> {
  if (reference === SCRATCH) return emptyImage(architecture);
  const needsLogin = job.request?.registry_username !== undefined && isForImage(build, reference);
  if (needsLogin && credentials === undefined) {
    throw new AppError(
      "job_interrupted",
      "the node that received the registry's password is gone or was restarted, and passwords " +
        "are never stored: build the template again",
    );
  }
  // Every run of the job, and of its redo, uses the images that the first run has resolved.
  const digest = build.image_digests?.[reference];
  const isFixed = digest !== undefined && isRegistryImage(reference);
  return deps.source.resolve(isFixed ? imageInfo(reference, digest) : reference, {
    platform: toPlatform(architecture),
    scratchDir: await deps.scratchDir(job.job_id),
    signal,
    reach: findReach(deps.records, job),
    ...(needsLogin && credentials !== undefined ? { credentials } : {}),
  });
}

/** @throws AppError image_platform_missing; driver_unsupported if another node has to build */
async function chooseArchitecture(
  deps: StepsDeps,
  job: JobRecord,
  input: StepsInput,
): Promise<string> {
  const build = parseStoredBuild(job) ?? { stages: [] };
  const { images, templates } = listBuildSources(build);
  const candidates = listJobCandidates(deps, job);
  const chosen = await tryArchitectures(candidates, async (architecture) => {
    if (candidates.length === 1) return architecture;
    for (const id of templates) readVariant(deps.records, id, architecture);
    for (const reference of images)
      await (await resolveStageImage(deps, { job, build, reference, architecture }, input)).close();
    return architecture;
  });
  const isHere = listBuilders(chosen, deps.nodes).includes(deps.nodes.self);
  if (candidates.length > 1 || !isHere) await input.enter("PULLING", { architecture: chosen });
  if (isHere) return chosen;
  throw new AppError("driver_unsupported", `the steps need a node for ${chosen}`, {
    meta: { hint: EMULATION_HINT },
  });
}

/** @throws AppError as `StepBuilds.make`, and errors of images */
export async function makeFromSteps(
  deps: StepsDeps,
  job: JobRecord | undefined,
  input: StepsInput,
): Promise<{ readonly artifact: ArtifactRecord; readonly fresh: boolean }> {
  const { artifacts, jobLog, steps } = deps;
  if (job === undefined) throw new AppError("job_not_active", "the job is gone");
  if (steps === undefined) throw unsupportedError("of this node", "buildSteps");
  const { signal, builder, progress, enter } = input;
  const { job_id: jobId } = job;
  const architecture = await chooseArchitecture(deps, job, input);
  const say = (message: string, level: "info" | "warn" = "info") =>
    jobLog.append(jobId, level, message);
  const convertImage = async (reference: string, waiter: Waiter): Promise<ArtifactRecord> => {
    const known = deps.records.get("job", jobId) ?? job;
    const build = parseStoredBuild(known) ?? { stages: [] };
    const found = await resolveStageImage(deps, { job, build, reference, architecture }, input);
    try {
      say(`image ${found.reference} is ${found.digest}`);
      // A signature may be on the index only.
      const image_digests = {
        ...build.image_digests,
        [reference]: found.indexDigest ?? found.digest,
      };
      const size = job.request?.writable_layer_size ?? "";
      const request = {
        source_image_ref: found.reference,
        writable_layer_size: size,
        ...(job.request?.on_demand === true && AS_PULLED),
      };
      const injection = await deps.planInjection(request);
      const spec = artifacts.resolveSpec(found, request, injection, job);
      const named = {
        artifact_ids: [...new Set([...(known.artifact_ids ?? []), spec.artifactId])],
      };
      await enter("PULLING", { ...named, build: packUdpPorts({ ...build, image_digests }) });
      progress.layers(found);
      const hooks = {
        signal,
        builder,
        waiter,
        onLog: say,
        onProgress: (state: RootfsBuildProgress) => progress.build(state),
      };
      return (await artifacts.ensure(spec, found, request, injection, hooks)).artifact;
    } finally {
      await found.close();
    }
  };
  const image = (reference: string) => input.convert((waiter) => convertImage(reference, waiter));
  const isAvailable = (artifact: ArtifactRecord | undefined) => artifacts.isAvailable(artifact);
  const flush = () => jobLog.flush(jobId);
  const announce: StepBuildHooks["announce"] = (message, step) =>
    jobLog.append(jobId, "info", message, step);
  return steps.make(
    { ...job, architecture },
    { signal, say, announce, flush, enter, image, isAvailable },
  );
}
