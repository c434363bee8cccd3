/**
 * An image that 0.3.0 has built has no `build_key`. Only its job has the steps, and a conversion sees
 * one record, so the key is computed when a build looks for its earlier result.
 */
import {
  type JobRecord,
  type StoredBuild,
  type TemplateRecord,
  findBuildParent,
  parseStoredBuild,
} from "../../domain/index.ts";

interface BuildKeyDeps {
  readonly getJob: (id: string) => JobRecord | undefined;
  readonly toBuildKey: (build: StoredBuild, platform: string | undefined) => string | undefined;
}

/** @param wanted the new build; images on other parents cannot have its key, and are skipped */
export function readBuildKey(
  { getJob, toBuildKey }: BuildKeyDeps,
  { image, image_info = "", job_id = "" }: TemplateRecord,
  wanted: StoredBuild,
): string | undefined {
  if (image?.build_key !== undefined) return image.build_key;
  if (!image_info.startsWith(findBuildParent(wanted))) return undefined;
  const job = getJob(job_id);
  const build = job && parseStoredBuild(job);
  return build && toBuildKey(build, job.platform);
}
