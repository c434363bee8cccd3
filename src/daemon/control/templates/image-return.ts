/**
 * Brings a dropped or damaged image back for `pull` and `run`. A start would do that by itself, but
 * a job shows its progress, and can use the request's login.
 */
import {
  IMAGE_IS_LOST,
  isActiveJob,
  isAppError,
  isLoginFor,
  type ImageTemplate,
  type ImageTemplateRequest,
  type RedoRequest,
} from "../../../domain/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import { isPulled } from "../artifacts/pulled-images.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";

export interface ImageReturnDeps extends NodeDeps<"records" | "store"> {
  readonly normalizeReference: (reference: string) => string;
  readonly imageSupply: Pick<ImageSupply, "findState" | "ensureIntact" | "repairs">;
}

interface ReturnCall {
  readonly request: ImageTemplateRequest;
  readonly signal: AbortSignal | undefined;
  /** Returns the id of the new job. */
  readonly redo: (request: RedoRequest) => Promise<string>;
}

/** Adds the job to wait for, if one is needed. @throws AppError as `ImageSupply.ensure` */
export async function withReturnJob(
  { records, store, imageSupply, normalizeReference }: ImageReturnDeps,
  image: ImageTemplate,
  { request, signal, redo }: ReturnCall,
): Promise<ImageTemplate> {
  const { template_id: id } = image;
  const template = records.get("template", id);
  const artifact = records.get("artifact", template?.artifact_id ?? "");
  if (image.job_id !== undefined || template === undefined || artifact === undefined) return image;
  const { pull, registry_username, registry_password } = request;
  // An image may have been given a name in another registry, whose password must stay there.
  const findSource = () =>
    listTemplateJobs(records, id)[0]?.source_image_ref ?? artifact.source_image_ref;
  const hasLogin =
    registry_password !== undefined && isLoginFor(normalizeReference(request.image), findSource());
  // A lookup that fails marks the image as damaged. The image may also be dropped meanwhile.
  if (pull === "always" && store.findDigest(artifact.digest)?.isPacked === true)
    await imageSupply.repairs.hasAllChunks(artifact.digest).catch(() => undefined);
  if (imageSupply.findState(template) === "damaged") {
    try {
      await imageSupply.ensureIntact(id, signal);
      return image;
    } catch (error) {
      // The repair has only had the node's saved logins.
      if (!hasLogin || !isPulled(template, artifact)) throw error;
    }
  }
  const isLost = pull === "always" && template.last_error === IMAGE_IS_LOST;
  const isNeeded = isLost || imageSupply.findState(template) !== undefined;
  if (!isNeeded || !isPulled(template, artifact)) return image;
  const findJob = () => listTemplateJobs(records, id).find(isActiveJob)?.job_id;
  try {
    const job_id =
      findJob() ?? (await redo(hasLogin ? { registry_username, registry_password } : {}));
    return { ...image, job_id, is_pulled_again: true };
  } catch (error) {
    if (isAppError(error, "template_attempt_in_progress")) return { ...image, job_id: findJob() };
    // The start that follows needs no quorum to pull the image.
    if (isAppError(error, "no_quorum") && pull !== "always") return image;
    throw error;
  }
}
