/** The step `run_build` of a template's job: makes the artifact from the steps of a build. */
import {
  AppError,
  type ArtifactRecord,
  type BuiltArtifact,
  type CreateFromImageRequest,
  EMULATION_HINT,
  type JobRecord,
  type RootfsBuildProgress,
  type Waiter,
  parseStoredBuild,
  unsupportedError,
} from "../../../domain/index.ts";
import type { StepBuildHooks } from "../builds/step-builds.ts";
import { listBuilders } from "./job-capacity.ts";
import type { BuildDeps, JobRun } from "./job-run.ts";
import { listBuildSources, listJobCandidates, readVariant, tryArchitectures } from "./platforms.ts";
import { resolveStageImage } from "./stage-images.ts";

/** With these fields, a stage's image has the artifact that a pull of it has. */
const AS_PULLED: Partial<CreateFromImageRequest> = {
  on_demand: true,
  container_overrides: { command: [], args: [] },
};

/** @throws AppError image_platform_missing; driver_unsupported if another node has to build */
async function chooseArchitecture(deps: BuildDeps, job: JobRecord, run: JobRun): Promise<string> {
  const build = parseStoredBuild(job) ?? { stages: [] };
  const { images, templates } = listBuildSources(build);
  const candidates = listJobCandidates(deps, job);
  const chosen = await tryArchitectures(candidates, async (architecture) => {
    if (candidates.length === 1) return architecture;
    for (const id of templates) readVariant(deps.records, id, architecture);
    for (const reference of images)
      await (await resolveStageImage(deps, { job, build, reference, architecture }, run)).close();
    return architecture;
  });
  const isHere = listBuilders(chosen, deps.nodes).includes(deps.nodes.self);
  if (candidates.length > 1 || !isHere) await run.enter("PULLING", { architecture: chosen });
  if (isHere) return chosen;
  throw new AppError("driver_unsupported", `the steps need a node for ${chosen}`, {
    meta: { hint: EMULATION_HINT },
  });
}

/** @throws AppError as `StepBuilds.make`, and errors of images */
export async function runBuild(run: JobRun, job: JobRecord): Promise<BuiltArtifact> {
  const { signal, builder, progress, turn } = run;
  const deps = { ...run.deps, source: turn.wrap(run.deps.source) };
  const { artifacts, jobLog, steps } = deps;
  if (steps === undefined) throw unsupportedError("of this node", "buildSteps");
  const enter: StepBuildHooks["enter"] = (phase, change) => run.enter(phase, change);
  const { job_id: jobId } = job;
  const architecture = await chooseArchitecture(deps, job, run);
  const say = (message: string, level: "info" | "warn" = "info") => run.log(level, message);
  const convertImage = async (reference: string, waiter: Waiter): Promise<ArtifactRecord> => {
    const known = deps.records.get("job", jobId) ?? job;
    const build = parseStoredBuild(known) ?? { stages: [] };
    const found = await resolveStageImage(deps, { job, build, reference, architecture }, run);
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
      await enter("PULLING", { ...named, build: { ...build, image_digests } });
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
  const image = (reference: string) => run.convert((waiter) => convertImage(reference, waiter));
  const isAvailable = (artifact: ArtifactRecord | undefined) => artifacts.isAvailable(artifact);
  const flush = () => jobLog.flush(jobId);
  const announce: StepBuildHooks["announce"] = (message, step) =>
    jobLog.append(jobId, "info", message, step);
  const built = await steps.make(
    { ...job, architecture },
    { signal, say, announce, flush, enter, image, isAvailable },
  );
  await run.storeArtifact(built);
  return built;
}
