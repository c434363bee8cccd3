/**
 * Finds the source of a template whose first job is no longer kept. The artifact's record says
 * enough to build the same bytes again, but not to work out the artifact's id.
 */
import {
  AppError,
  isFromImage,
  type CreateFromImageRequest,
  type JobRecord,
} from "../../../domain/index.ts";
import type { ArtifactSpec } from "../artifacts/artifacts.ts";
import { toSourceRequest } from "../artifacts/image-origins.ts";
import type { Records } from "../records/records.ts";

export interface RecordedSource {
  readonly request: CreateFromImageRequest;
  /**
   * Gives the recorded artifact id to a build of the same bytes. @throws AppError redo_not_allowed
   * for other bytes
   */
  resolveSpec(found: ArtifactSpec): ArtifactSpec;
}

/** Returns undefined if the job has a request of its own, or the template came from no image. */
export function recordedSource(
  records: Pick<Records, "get">,
  job: JobRecord | undefined,
): RecordedSource | undefined {
  if (job?.operation !== "REDO" || job.request !== undefined) return undefined;
  const template = records.get("template", job.template_id);
  const artifact = records.get("artifact", template?.artifact_id ?? "");
  if (!template || !artifact || !isFromImage(template, artifact)) return undefined;
  const { artifact_id: artifactId, build_key: buildKey } = artifact;
  return {
    request: toSourceRequest(artifact, template),
    resolveSpec(found) {
      if (found.buildKey === buildKey) {
        return { ...found, artifactId, fingerprint: artifact.template_spec_fingerprint };
      }
      throw new AppError(
        "redo_not_allowed",
        `the image behind ${job.template_id} or the files injected into it has changed: create a new template`,
      );
    },
  };
}
