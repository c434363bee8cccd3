import type { JobInfo } from "../../domain/index.ts";
import { expectedDeadlineMs, hasDeadline, isActiveJob } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { formatSize, shortDigest, shortJob } from "../frame/format.ts";
import { sentenceCase, status } from "../frame/status.ts";
import { jobSentence } from "../models/templates.ts";
import { confirmLink, copyable, facts, statusMark, timeAgo, warningText } from "../frame/bits.ts";

/** Title of the page and of its browser tab. */
export const jobTitle = (job: JobInfo): string =>
  `${status(job.status).word}: job ${shortJob(job.job_id)}`;

/** Id: `job-head-JOB`. */
export const jobHead = (job: JobInfo, now: number): Html => {
  const state = status(job.status);
  return html`<div
    class="head"
    id="job-head-${job.job_id}"
    data-title="${jobTitle(job)}"
    data-tone="${state.tone}"
  >
    <div>
      <p class="crumb"><a href="/ui/jobs">Jobs</a></p>
      <h1>${sentenceCase(job.operation)} job ${shortJob(job.job_id)} ${statusMark(state)}</h1>
      <p class="lead">${jobSentence(job, now)}</p>
      ${warningText(job)}
    </div>
    <div class="acts">
      ${
        isActiveJob(job) && job.cancel_requested !== true
          ? confirmLink(`/ui/jobs/${job.job_id}/cancel`, "Cancel job", "danger")
          : nothing
      }
    </div>
  </div>`;
};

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
