import type { JobInfo } from "../../domain/index.ts";
import { isActiveJob, outcomeText } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { formatDuration, parseTime, shortJob } from "../frame/format.ts";
import { sentenceCase, status } from "../frame/status.ts";
import { phaseWord } from "../models/templates.ts";
import { statusMark, timeAgo } from "./bits.ts";
import { progressBar } from "./job-progress.ts";

/** Returns the name of the job's template or snapshot, blank if it has none. */
export type JobNameLookup = (job: JobInfo) => string;

/** Duration of the job, so far or in total. */
function tookCell(job: JobInfo, now: number): Html {
  const start = parseTime(job.created_at) ?? now;
  const text = formatDuration(Math.max(0, (parseTime(job.ended_at) ?? now) - start));
  return isActiveJob(job)
    ? html`<span data-since="${job.created_at}">${text}</span>`
    : html`${text}`;
}

function outcome(job: JobInfo): Html {
  if (isActiveJob(job)) return progressBar(job);
  return job.status === "READY"
    ? html`<span class="dim">${sentenceCase(outcomeText(job))}</span>`
    : html`<span class="clip" title="${job.error_message}"
        >${phaseWord(job.phase)}: ${job.error_message}</span
      >`;
}

/** The template or snapshot that the job is about, with its image. */
function aboutCell(job: JobInfo, name: string): Html {
  const { resource_type: kind, resource_id: id, source_image_ref: image = "" } = job;
  return html`<a href="/ui/${kind}s/${id}">${name || id}</a>
    ${image === "" ? nothing : html`<span class="sub clip" title="${image}">${image}</span>`}`;
}

/** Id: `job-row-JOB`. */
export const jobRow = (job: JobInfo, name: string, now: number): Html =>
  html`<tr id="job-row-${job.job_id}">
    <td>${statusMark(status(job.status))}</td>
    <th scope="row">
      <a class="row" href="/ui/jobs/${job.job_id}"><code>${shortJob(job.job_id)}</code></a>
      <span class="sub">${sentenceCase(job.operation)}</span>
    </th>
    <td>${aboutCell(job, name)}</td>
    <td class="wide">${outcome(job)}</td>
    <td class="num">${tookCell(job, now)}</td>
    <td class="num">${timeAgo(job.created_at, now)}</td>
  </tr>`;
