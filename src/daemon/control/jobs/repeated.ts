/** Recognises repeated requests for a template, so that a client may retry after a timeout. */
import { createHash } from "node:crypto";
import {
  JOBS_BY_REQUEST,
  isActiveJob,
  sortKeys,
  qualifiedName,
  type CreateFromImageRequest,
  type JobRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

const canonicalRequest = (request: JobRecord["request"]): string =>
  JSON.stringify(sortKeys(request ?? {}));

/**
 * Gives the job's id for a request: that of the active job with the same id and content, or else a
 * new one, which is equal for requests that arrive at the same time.
 * @param options.digest of the image that the request's reference has meant, if that is known
 */
export function deriveJobId(
  records: Pick<Records, "index">,
  stored: CreateFromImageRequest,
  requestId: string,
  { project, digest }: { project?: string | undefined; digest?: string | undefined },
): string {
  const text = canonicalRequest(stored);
  const same = records
    .index(JOBS_BY_REQUEST)
    .list(requestId)
    .filter(({ operation }) => operation === "CREATE")
    .filter((job) => job.project === project && canonicalRequest(job.request) === text)
    .filter((job) => job.image?.digest === digest)
    .sort((a, b) => (a.created_at < b.created_at ? 1 : -1));
  const active = same.find(isActiveJob);
  if (active !== undefined) return active.job_id;
  const parts = [qualifiedName(project, requestId), text, same[0]?.job_id ?? ""];
  if (digest !== undefined) parts.push(digest);
  return `image-${createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 24)}`;
}
