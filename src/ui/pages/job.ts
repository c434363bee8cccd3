import type { Visitor } from "../frame/visitor.ts";
import type { JobInfo } from "../../domain/index.ts";
import { html, type Html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox } from "../frame/bits.ts";
import { jobFacts, jobHead } from "../fragments/job-head.ts";
import { jobProgress } from "../fragments/job-progress.ts";
import { type ShownLog, logView } from "../fragments/log-view.ts";

export const jobPage = (job: JobInfo, log: ShownLog, visitor: Visitor): Html =>
  html`${jobHead(job, visitor)}${jobProgress(job, visitor.now)}
    <section>${logView(log, job.job_id)}</section>
    <section class="split">
      <div class="card">
        <h2>Facts</h2>
        ${jobFacts(job, visitor.now)}
      </div>
      <div class="card">
        <h2>From the command line</h2>
        ${commandBox(commandLines.watch(job), "Follow")} ${commandBox(commandLines.jobs(), "List")}
      </div>
    </section>`;
