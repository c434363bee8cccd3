/** Filtered lists of templates and jobs. */
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { BUNDLE_ACTIONS } from "../actions/bundles.ts";
import { JOB_ACTIONS } from "../actions/template-jobs.ts";
import { JOB_STATUSES, TEMPLATE_STATUSES } from "../../domain/index.ts";
import type {
  JobInfo,
  Page,
  SortableJob,
  SortableTemplate,
  TemplateInfo,
} from "../../domain/index.ts";
import { html, join, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox, emptyState } from "../frame/bits.ts";
import { filterForm, noMatch, paged, searchField } from "../fragments/lists.ts";
import { pagingByToken } from "../models/paging.ts";
import type { JobNameLookup } from "../fragments/job-row.ts";
import { noTemplates } from "../fragments/overview-parts.ts";
import { selectionBar } from "../fragments/selection-actions.ts";
import { jobTable, templateTable } from "../fragments/tables.ts";
import {
  type SortColumns,
  type Sorting,
  byNumber,
  byStatus,
  byText,
  byTime,
} from "../models/sorting.ts";
import { imageText, templateName } from "../models/templates.ts";
import { parseTime } from "../frame/format.ts";

export interface ListFilter {
  readonly text: string;
  readonly status: string;
  /** `KEY` or `KEY=VALUE`. Blank for any. */
  readonly label: string;
  /** Address of the page with its query. */
  readonly path: string;
  readonly sorting: Sorting;
}

export const TEMPLATE_COLUMNS: SortColumns<SortableTemplate> = {
  Status: byStatus((template) => status(template.status)),
  Template: byText(templateName),
  Image: byText(imageText),
  Size: byNumber((template) => template.artifact_data_bytes),
  Changed: byTime((template) => template.updated_at),
};

function subjectName({ job, findSubject }: SortableJob): string {
  const subject = findSubject();
  return subject === undefined ? job.display_name || job.resource_id : templateName(subject);
}

export const listJobColumns = (now: number): SortColumns<SortableJob> => ({
  Status: byStatus(({ job }) => status(job.status)),
  Job: byText(({ job }) => job.operation),
  About: byText(subjectName),
  Took: byNumber(
    ({ job }) => (parseTime(job.ended_at) ?? now) - (parseTime(job.created_at) ?? now),
  ),
  Started: byTime(({ job }) => job.created_at),
});

export const options = (states: readonly string[], chosen: string): Html =>
  join(
    states.map((state) =>
      state === chosen
        ? html`<option value="${state}" selected>${status(state).word}</option>`
        : html`<option value="${state}">${status(state).word}</option>`,
    ),
  );

export function templatesPage(
  page: Page<TemplateInfo>,
  filter: ListFilter,
  visitor: Visitor,
): Html {
  const { sorting } = filter;
  const filtered = filter.text !== "" || filter.status !== "" || filter.label !== "";
  const content =
    page.items.length > 0
      ? paged(
          pagingByToken(page, filter.path),
          join([selectionBar("templates", visitor), templateTable(page.items, visitor, sorting)]),
        )
      : filtered
        ? noMatch("/ui/templates", sorting)
        : noTemplates(visitor);
  const states = html`<label for="state" class="vh">Status</label
    ><select id="state" name="status">
      <option value="">Any status</option>
      ${options(TEMPLATE_STATUSES, filter.status)}
    </select>`;
  return html`<div class="head">
      <div><h1>Templates</h1></div>
      <div class="acts">
        ${actionLink(JOB_ACTIONS.create, undefined, visitor)}${actionLink(BUNDLE_ACTIONS.upload, undefined, visitor)}<a
          class="btn"
          href="/ui/tags"
          >Tags</a
        >
      </div>
    </div>
    ${filterForm({
      action: "/ui/templates",
      fields: join([
        searchField("text", "Name, id or image", filter.text),
        searchField("label", "Label: key or key=value", filter.label),
        states,
      ]),
      isFiltered: filtered,
      sorting,
    })}
    <div id="templates">${content}</div>`;
}

export function jobsPage(
  page: Page<JobInfo>,
  getName: JobNameLookup,
  filter: ListFilter,
  now: number,
): Html {
  const { sorting } = filter;
  const filtered = filter.status !== "" || filter.text !== "";
  const empty = filtered
    ? noMatch("/ui/jobs", sorting)
    : emptyState(
        "No jobs yet",
        "A job makes a template or a snapshot. Ended jobs stay here for a while.",
        commandBox(commandLines.create(), "Start one"),
      );
  const content =
    page.items.length === 0
      ? empty
      : paged(pagingByToken(page, filter.path), jobTable(page.items, getName, now, sorting));
  const states = html`<label for="state" class="vh">Status</label
    ><select id="state" name="status">
      <option value="">Any status</option>
      ${options(JOB_STATUSES, filter.status)}
    </select>`;
  return html`<div class="head">
      <div><h1>Jobs</h1></div>
    </div>
    ${filterForm({
      action: "/ui/jobs",
      fields: join([searchField("text", "Id, name or image", filter.text), states]),
      isFiltered: filtered,
      sorting,
    })}
    <div id="jobs">${content}</div>`;
}
