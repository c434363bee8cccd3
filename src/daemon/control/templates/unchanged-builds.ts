/**
 * Answers an unchanged build of an image with the image that it has made before, on any node.
 * Clients such as compose replace a container whenever the id of its image changes.
 */
import {
  defineIndex,
  qualifiedName,
  type TemplateRecord,
  type ArtifactRecord,
  type BuildStep,
  type JobRecord,
  SCRATCH,
  type StoredBuild,
  isImage,
  isInService,
  listAllStages,
  mapStages,
  neededStages,
  sortKeys,
  withoutFields,
  withoutTimes,
} from "../../../domain/index.ts";
import { readBuildKey } from "../../../migrations/records/build-keys.ts";
import { sha256 } from "../builds/step-cache.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { enterPhase, finishJob } from "../jobs/job-record.ts";
import { type Records } from "../records/records.ts";

export interface UnchangedBuildDeps extends NodeDeps<"records" | "catchUp"> {
  readonly jobLog: Pick<JobLog, "append">;
  readonly isAvailable: (artifact: ArtifactRecord | undefined) => boolean;
  /** Reports whether some node can start a sandbox of the template. */
  readonly canStart: (templateId: string) => boolean;
}

/** Undefined if an equal request may mean other files, or does more than make an image. */
export function toBuildKey(build: StoredBuild, platform: string | undefined): string | undefined {
  const readsSource = listAllStages(build).some(({ image = SCRATCH }) => image !== SCRATCH);
  if (readsSource || (build.display_name ?? build.tags) !== undefined) return undefined;
  const content = mapStages(withoutFields(build, "force", "image_digests"), (stage) => ({
    ...withoutFields(stage, "at"),
    steps: stage.steps.map((step) => withoutFields<BuildStep>(withoutTimes(step), "at", "force")),
  }));
  return sha256([sortKeys(content), platform ?? ""]);
}

/** Templates by their project and the key of their build. An image without a key has a blank one. */
const IMAGES_BY_BUILD_KEY = defineIndex("template", (template) => {
  const { project, image: { build_key = "", key } = {} } = template;
  // An image with the key of a pull has come from its source, and not from a build.
  const mayBeBuilt = build_key !== "" || (isImage(template) && key === undefined);
  return mayBeBuilt ? [qualifiedName(project, build_key)] : [];
});

export const listBuiltImages = (
  records: Pick<Records, "index">,
  project: string | undefined,
  buildKey = "",
): TemplateRecord[] => records.index(IMAGES_BY_BUILD_KEY).list(qualifiedName(project, buildKey));

const isForced = (build: StoredBuild): boolean =>
  build.force === true ||
  listAllStages(build).some(({ steps }) => steps.some(({ force }) => force === true));

/** Returns the newest, so that a build without the cache replaces the earlier results. */
function findImage({ records }: UnchangedBuildDeps, job: JobRecord, build: StoredBuild) {
  const keyDeps = { getJob: (id: string) => records.get("job", id), toBuildKey };
  return [job.image?.build_key, undefined]
    .flatMap((key) => listBuiltImages(records, job.project, key))
    .filter((template) => template.variant_of === undefined)
    .filter((template) => isImage(template) && isInService(template))
    .filter((template) => readBuildKey(keyDeps, template, build) === job.image?.build_key)
    .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))[0];
}

/**
 * Stores the job as ended, with the existing image as its template.
 * @param job a new job with its steps, which is not stored yet
 * @returns false if the image has to be built
 * @throws AppError no_quorum
 */
export async function reuseImage(
  deps: UnchangedBuildDeps,
  job: JobRecord,
  build: StoredBuild,
): Promise<boolean> {
  const { records, jobLog } = deps;
  if (job.image?.build_key === undefined || isForced(build)) return false;
  await deps.catchUp();
  const template = findImage(deps, job, build);
  if (template === undefined) return false;
  const { template_id, artifact_id = "", status } = template;
  const artifact = records.get("artifact", artifact_id);
  if (!deps.isAvailable(artifact) || !deps.canStart(template_id)) return false;
  const { job_id, created_at: at } = job;
  const ended = {
    ...finishJob(enterPhase(job, "REGISTERING", at), at),
    template_id,
    resource_id: template_id,
    template_status: status,
    artifact_id,
    artifact_status: "READY",
  };
  await records.update("job", job_id, () => ended, { isNew: true });
  // A deletion that has begun meanwhile may have missed this job.
  if (!isInService(await records.read("template", template_id))) {
    await records.update("job", job_id, (current) => current && null);
    return false;
  }
  for (const stage of neededStages(build)) {
    const index = (build.stages[stage]?.steps.length ?? 0) - 1;
    const text = `stage ${stage} is known from an earlier build`;
    if (index >= 0) jobLog.append(job_id, "info", text, { stage, index, state: "cached" });
  }
  jobLog.append(job_id, "info", `nothing has changed since the build of ${template_id}`);
  return true;
}
