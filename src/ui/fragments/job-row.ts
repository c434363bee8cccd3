import type { JobInfo } from "../../domain/index.ts";
import { isActiveJob, outcomeText } from "../../domain/index.ts";
import { shortenImage } from "../../domain/core.ts";
import { html, type Html } from "../frame/html.ts";
import { formatDuration, parseTime, shortJob } from "../frame/format.ts";
import { sentenceCase, status } from "../frame/status.ts";
import { phaseWord } from "../models/jobs.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { progressBar } from "./job-progress.ts";
import { failureNote, fitted, linkCell, notesCell } from "./cells.ts";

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

function outcomeCell(job: JobInfo): Html {
  if (isActiveJob(job)) return html`<td>${progressBar(job)}</td>`;
  return notesCell([
    job.status === "READY"
      ? sentenceCase(outcomeText(job))
      : failureNote(`${phaseWord(job.phase)}: ${job.error_message}`),
  ]);
}

/** Id: `job-row-JOB`. */
export const jobRow = (job: JobInfo, name: string, now: number): Html =>
  html`<tr id="job-row-${job.job_id}">
    <td>${statusMark(status(job.status))}</td>
    <th scope="row">
      <a class="row" href="/ui/jobs/${job.job_id}"><code>${shortJob(job.job_id)}</code></a>
      <span class="sub">${sentenceCase(job.operation)}</span>
    </th>
    ${linkCell(`/ui/${job.resource_type}s/${job.resource_id}`, name || job.resource_id)}
    <td>${fitted(shortenImage(job.source_image_ref ?? ""))}</td>
    ${outcomeCell(job)}
    <td>${tookCell(job, now)}</td>
    <td>${timeAgo(job.created_at, now)}</td>
  </tr>`;
