import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";
import { findTemplate } from "../models/lookups.ts";
import type { JobInfo } from "../../domain/index.ts";
import { expectedDeadlineMs, hasDeadline } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { formatSize, shortDigest, shortJob } from "../frame/format.ts";
import { sentenceCase, status } from "../frame/status.ts";
import { jobSentence } from "../models/jobs.ts";
import { copyable, facts, pageHead, statusMark, timeAgo, warningText } from "../frame/bits.ts";

/** Title of the page and of its browser tab. */
export const jobTitle = (job: JobInfo): string =>
  `${status(job.status).word}: job ${shortJob(job.job_id)}`;

export function jobHead(job: JobInfo, visitor: Visitor): Html {
  const failed = job.status === "FAILED" && findTemplate(visitor.services, job.template_id);
  return join([
    pageHead({
      title: html`${sentenceCase(job.operation)} job ${shortJob(job.job_id)}
      ${statusMark(status(job.status))}`,
      lead: jobSentence(job, visitor.now),
      crumb: { href: "/ui/jobs", text: "Jobs" },
      actions: join([
        failed ? actionLink(JOB_ACTIONS.retry, failed, visitor) : nothing,
        failed ? actionLink(JOB_ACTIONS.redo, failed, visitor) : nothing,
        actionLink(JOB_ACTIONS.cancel, job, visitor),
      ]),
    }),
    warningText(job),
  ]);
}

/** Id: `job-facts-JOB`. */
export const jobFacts = (job: JobInfo, now: number): Html =>
  html`<div id="job-facts-${job.job_id}">
    ${facts([
      ["Job", copyable(job.job_id)],
      [
        sentenceCase(job.resource_type),
        html`<a href="/ui/${job.resource_type}s/${job.resource_id}"
          ><code>${job.resource_id}</code></a
        >`,
      ],
      ["Image", job.source_image_ref],
      [
        "Image digest",
        job.source_image_digest
          ? copyable(job.source_image_digest, shortDigest(job.source_image_digest))
          : undefined,
      ],
      ["Writable layer", job.writable_layer_size],
      ["Attempt", `${job.attempt_no}${job.runs > 1 ? `, taken up ${job.runs} times` : ""}`],
      ["Downloaded", job.pull_downloaded_bytes > 0 ? formatSize(job.pull_downloaded_bytes) : ""],
      ["Entries", job.entries > 0 ? String(job.entries) : undefined],
      ["Written", job.written_bytes > 0 ? formatSize(job.written_bytes) : undefined],
      [
        "Fingerprint",
        job.template_spec_fingerprint
          ? copyable(job.template_spec_fingerprint, job.template_spec_fingerprint.slice(0, 16))
          : undefined,
      ],
      ["Started", timeAgo(job.created_at, now)],
      ["Ended", job.ended_at === undefined ? undefined : timeAgo(job.ended_at, now)],
      [
        "Deadline",
        job.status === "RUNNING" &&
        (job.waiting_for ?? job.registry_wait) === undefined &&
        hasDeadline(job)
          ? new Date(expectedDeadlineMs(job)).toISOString().slice(0, 19).replace("T", " ")
          : undefined,
      ],
      ["Request", copyable(job.request_id)],
      ["Trace", job.trace_id === undefined ? undefined : copyable(job.trace_id)],
    ])}
  </div>`;
