/** The step `convert_image` of a template's job: pulls the image, and converts it to the artifact. */
import {
  AppError,
  type ArtifactRecord,
  type BuiltArtifact,
  type CreateFromImageRequest,
  type JobPhase,
  type JobRecord,
  type ResolvedImage,
  type Waiter,
  imageInfo,
  isRegistryImage,
} from "../../../domain/index.ts";
import type { ArtifactSpec } from "../artifacts/artifacts.ts";
import { toSourceRequest } from "../artifacts/image-origins.ts";
import { findReach } from "../records/project-reach.ts";
import type { JobRun } from "./job-run.ts";
import { requireRequest } from "./job-template.ts";
import { listJobCandidates, toPlatform, tryArchitectures } from "./platforms.ts";

export const convertImage = (run: JobRun): Promise<BuiltArtifact> =>
  run.convert((waiter) => tryConversion(run, waiter));

async function tryConversion(run: JobRun, waiter: Waiter): Promise<BuiltArtifact> {
  const { deps, records, jobId, signal, builder, progress } = run;
  const job = records.get("job", jobId);
  const recorded = findRecordedSource(run, job);
  const request = recorded?.request ?? requireRequest(job);
  const image = await resolveImage(run, job, request);
  try {
    const injection = await deps.planInjection(request);
    let spec = deps.artifacts.resolveSpec(image, request, injection, records.get("job", jobId));
    if (recorded !== undefined) spec = withRecordedId(spec, recorded);
    run.log("info", `image ${image.reference} is ${image.digest}`);
    await run.enter("PULLING", {
      artifact_id: spec.artifactId,
      template_spec_fingerprint: spec.fingerprint,
      source_image_ref: image.reference,
      source_image_digest: image.digest,
      ...(image.indexDigest === undefined ? {} : { source_index_digest: image.indexDigest }),
      artifact_status: "BUILDING",
    });
    progress.layers(image);
    let phase: JobPhase = "PULLING";
    const entered: Promise<unknown>[] = [];
    const built = await deps.artifacts.ensure(spec, image, request, injection, {
      signal,
      waiter,
      builder,
      onLog: (message) => run.log("info", message),
      onProgress: (state) => {
        progress.build(state);
        if (state.phase === phase) return;
        phase = state.phase;
        entered.push(run.enter(phase).catch(() => undefined));
      },
    });
    await Promise.all(entered);
    await run.storeArtifact(built);
    return built;
  } finally {
    await image.close();
  }
}

async function resolveImage(
  { deps, records, jobId, turn, credentials, signal }: JobRun,
  job: JobRecord | undefined,
  request: CreateFromImageRequest,
): Promise<ResolvedImage> {
  if (request.registry_username !== undefined && credentials === undefined) {
    throw new AppError(
      "job_interrupted",
      "the node that received the registry's password is gone or was restarted, and passwords " +
        "are never stored: create the template again",
    );
  }
  const source = turn.wrap(deps.source);
  const listedBy = job?.source_index_digest;
  return tryArchitectures(listJobCandidates(deps, job), async (architecture) =>
    source.resolve(imageReference(job, request), {
      platform: toPlatform(architecture),
      scratchDir: await deps.scratchDir(jobId),
      signal,
      reach: findReach(records, job),
      rules: job?.pull_rules,
      ...(credentials === undefined ? {} : { credentials }),
      ...(listedBy === undefined ? {} : { listedBy }),
    }),
  );
}

/** A redo builds from the first build's image digest, wherever the tag points now. */
function imageReference(job: JobRecord | undefined, request: CreateFromImageRequest): string {
  const { source_image_ref: reference } = request;
  if (job?.operation !== "REDO" || !isRegistryImage(reference)) return reference;
  return imageInfo(reference, job.source_image_digest ?? "");
}

/** The source of a template whose first job is no longer kept. */
interface RecordedSource {
  readonly templateId: string;
  readonly artifact: ArtifactRecord;
  readonly request: CreateFromImageRequest;
}

/** Returns undefined if the job has a request of its own. */
function findRecordedSource(
  { records }: JobRun,
  job: JobRecord | undefined,
): RecordedSource | undefined {
  if (job === undefined || job.request !== undefined) return undefined;
  const template = records.get("template", job.template_id);
  const artifact = records.get("artifact", template?.artifact_id ?? "");
  if (artifact === undefined) return undefined;
  return { templateId: job.template_id, artifact, request: toSourceRequest(artifact, template) };
}

/**
 * The artifact's record says enough to build the same bytes again, but not to work out its id.
 * @throws AppError redo_not_allowed for other bytes
 */
function withRecordedId(
  spec: ArtifactSpec,
  { templateId, artifact }: RecordedSource,
): ArtifactSpec {
  if (spec.buildKey !== artifact.build_key) {
    throw new AppError(
      "redo_not_allowed",
      `the image behind ${templateId} or the files injected into it has changed: create a new template`,
    );
  }
  return {
    ...spec,
    artifactId: artifact.artifact_id,
    fingerprint: artifact.template_spec_fingerprint,
  };
}
