/** Tables of rows. The rows have the ids. */
import type { Visitor } from "../frame/visitor.ts";
import { findJob } from "../models/lookups.ts";
import { listHealthy } from "../models/replicas.ts";
import type { JobInfo, TemplateInfo } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { Sorting } from "../models/sorting.ts";
import { jobRow, type JobNameLookup } from "./job-row.ts";
import { templateRow } from "./template-row.ts";

function heading(name: string | Html, sorting: Sorting | undefined): Html {
  const link = typeof name === "string" ? sorting?.links.get(name) : undefined;
  if (link === undefined) return html`<th scope="col">${name}</th>`;
  const { href, direction } = link;
  return html`<th scope="col" ${direction && html`aria-sort="${direction}"`}>
    <a
      class="sort"
      href="${href}"
      hx-get="${href}"
      hx-push-url="true"
      hx-select="#main"
      hx-target="#main"
      hx-swap="outerMorph"
      >${name}</a
    >
  </th>`;
}

/** Heads a column of buttons. */
export const actionsHead: Html = html`<span class="vh">Actions</span>`;

interface TableOptions {
  readonly sorting?: Sorting | undefined;
  /** Each row takes one line, and is a small card on a phone. Its cells come from `cells.ts`. */
  readonly hasLines?: boolean;
}

/** A table that scrolls separately if it is too wide. */
export const table = (
  caption: string,
  names: readonly (string | Html)[],
  rows: readonly Html[],
  { sorting, hasLines = false }: TableOptions = {},
): Html =>
  html`<div class="tbl" tabindex="0" role="group" aria-label="${caption}">
    <table class="rows${hasLines ? " lines" : nothing}">
      <caption class="vh">
        ${caption}
      </caption>
      <thead>
        <tr>
          ${join(names.map((name) => heading(name, sorting)))}
        </tr>
      </thead>
      <tbody>
        ${join(rows)}
      </tbody>
    </table>
  </div>`;

export function templateTable(
  templates: readonly TemplateInfo[],
  { services, now }: Visitor,
  sorting?: Sorting,
): Html {
  const healthy = listHealthy(services.nodes.list());
  return table(
    "Templates",
    ["Status", "Template", "Image", "Notes", "Replicas", "Size", "Changed"],
    templates.map((template) =>
      templateRow(template, findJob(services, template.job_id), healthy, now),
    ),
    { sorting, hasLines: true },
  );
}

export const jobTable = (
  jobs: readonly JobInfo[],
  getName: JobNameLookup,
  now: number,
  sorting?: Sorting,
): Html =>
  table(
    "Jobs",
    ["Status", "Job", "About", "Image", "Outcome", "Took", "Started"],
    jobs.map((job) => jobRow(job, getName(job), now)),
    { sorting, hasLines: true },
  );
