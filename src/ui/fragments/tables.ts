/** Tables of rows. The rows have the ids. */
import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import { html, join, type Html } from "../frame/html.ts";
import { jobRow, type JobNameLookup } from "./job-row.ts";
import { templateRow } from "./template-row.ts";

const heads = (names: readonly (string | Html)[]): Html =>
  html`<thead>
    <tr>
      ${join(names.map((name) => html`<th scope="col">${name}</th>`))}
    </tr>
  </thead>`;

/** Heads a column of buttons. */
export const actionsHead: Html = html`<span class="vh">Actions</span>`;

/** A table that scrolls separately if it is too wide. */
export const table = (
  caption: string,
  names: readonly (string | Html)[],
  rows: readonly Html[],
): Html =>
  html`<div class="tbl" tabindex="0" role="group" aria-label="${caption}">
    <table class="rows">
      <caption class="vh">
        ${caption}
      </caption>
      ${heads(names)}
      <tbody>
        ${join(rows)}
      </tbody>
    </table>
  </div>`;

export const templateTable = (
  templates: readonly TemplateInfo[],
  findTemplateJob: (template: TemplateInfo) => JobInfo | undefined,
  now: number,
): Html =>
  html`<div class="tbl">
    <table class="rows">
      <caption class="vh">
        Templates
      </caption>
      ${heads(["Status", "Template", "Image", "Replicas", "Size", "Changed"])}
      <tbody>
        ${join(templates.map((template) => templateRow(template, findTemplateJob(template), now)))}
      </tbody>
    </table>
  </div>`;

export const jobTable = (jobs: readonly JobInfo[], getName: JobNameLookup, now: number): Html =>
  html`<div class="tbl">
    <table class="rows">
      <caption class="vh">
        Jobs
      </caption>
      ${heads(["Status", "Job", "About", "Outcome", "Took", "Started"])}
      <tbody>
        ${join(jobs.map((job) => jobRow(job, getName(job), now)))}
      </tbody>
    </table>
  </div>`;
