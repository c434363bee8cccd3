/** Shows what projects have consumed in a period, and one project's limits with their use. */

import {
  type QuotaStatus,
  USAGE_PERIODS,
  type UsageReport,
  type UsageRow,
  durationText,
} from "../../domain/index.ts";
import { missingNodes, useMeter } from "../frame/bits.ts";
import { formatSize } from "../frame/format.ts";
import { join, html, nothing, type Html } from "../frame/html.ts";
import { folded, paged, searchField, sortField } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { table } from "../fragments/tables.ts";
import { type SortColumns, type Sorting, byNumber, byText, byTime } from "../models/sorting.ts";

const MIB = 1024 ** 2;
const hours = (seconds: number): string => (seconds / 3_600).toFixed(2);

export function limitsTable({ limits, used }: QuotaStatus): Html {
  const memory = (mib: number) => formatSize(mib * MIB);
  const row = (
    name: string,
    format: (value: number) => string,
    limit?: number | null,
    use?: number,
  ) =>
    html`<tr>
      <th scope="row">${name}</th>
      <td>${typeof limit === "number" ? format(limit) : "none"}</td>
      <td class="num">
        ${use === undefined || typeof limit !== "number" ? nothing : useMeter(`${name} used`, use, limit)}${use === undefined ? "" : format(use)}
      </td>
    </tr>`;
  return table(
    "Limits",
    ["Quota", "Limit", "Used"],
    [
      row("Running sandboxes", String, limits.max_sandboxes, used.sandboxes),
      row("Memory", memory, limits.max_memory_mib, used.memory_mib),
      row("Processors", String, limits.max_cpus, used.cpus),
      row("Disk", formatSize, limits.max_disk_bytes, used.disk_bytes),
      row("Starts a minute", String, limits.max_starts_per_minute, used.starts_per_minute),
      row("Lifetime of a sandbox", durationText, limits.max_lifetime_s),
      row("Networks", String, limits.max_networks),
      row("Time paused", durationText, limits.max_paused_s),
    ],
  );
}

const projectLink = ({ project }: UsageRow): Html =>
  project === ""
    ? html`no project`
    : html`<a href="/ui/usage?project=${encodeURIComponent(project)}">${project}</a>`;

export const USAGE_COLUMNS: SortColumns<UsageRow> = {
  Project: byText((row) => row.project),
  "From (UTC)": byTime((row) => row.period_start),
  "Sandbox hours": byNumber((row) => row.sandbox_seconds),
  "Processor hours": byNumber((row) => row.cpu_seconds),
  "Memory GiB-hours": byNumber((row) => row.memory_mib_seconds),
  "Disk GiB-hours": byNumber((row) => row.disk_mib_seconds),
  "Traffic in": byNumber((row) => row.network_in_bytes + row.api_in_bytes),
  "Traffic out": byNumber((row) => row.network_out_bytes + row.api_out_bytes),
};

export const usageTable = (
  { items, period }: { readonly items: readonly UsageRow[] } & Pick<UsageReport, "period">,
  sorting?: Sorting,
): Html =>
  table(
    "Usage",
    [
      "Project",
      "From (UTC)",
      "Sandbox hours",
      "Processor hours",
      "Memory GiB-hours",
      "Disk GiB-hours",
      "Traffic in",
      "Traffic out",
    ],
    items.map(
      (row) =>
        html`<tr>
          <th scope="row">${projectLink(row)}</th>
          <td class="num">
            ${row.period_start.slice(0, period === "hour" ? 16 : 10).replace("T", " ")}
          </td>
          <td>${hours(row.sandbox_seconds)}</td>
          <td>${hours(row.cpu_seconds)}</td>
          <td>${hours(row.memory_mib_seconds / 1_024)}</td>
          <td>${hours(row.disk_mib_seconds / 1_024)}</td>
          <td>${formatSize(row.network_in_bytes + row.api_in_bytes)}</td>
          <td>${formatSize(row.network_out_bytes + row.api_out_bytes)}</td>
        </tr>`,
    ),
    { sorting },
  );

interface UsageChoice {
  readonly project?: string | undefined;
  readonly to?: string | undefined;
}

const periodForm = (
  { since, period }: UsageReport,
  { project = "", to = "" }: UsageChoice,
  sorting: Sorting,
): Html =>
  html`<form class="filter" method="get" action="/ui/usage">
    ${searchField("project", "Project", project)}
    <label for="from">From</label
    ><input type="date" id="from" name="from" value="${since.slice(0, 10)}" />
    <label for="to">To</label><input type="date" id="to" name="to" value="${to}" />
    <label for="period">Rows</label
    ><select id="period" name="period">
      ${join(USAGE_PERIODS.map((other) => html`<option value="${other}" ${other === period ? html` selected` : nothing}>${other === "total" ? "Totals" : `By ${other}`}</option>`))}
    </select>
    ${sortField(sorting)}
    <button class="btn">Show</button
    ><button class="btn" name="format" value="csv">Download CSV</button>
  </form>`;

/** @param quota absent for all projects, and for a deleted one */
export const usagePage = (
  title: string,
  report: UsageReport,
  choice: UsageChoice,
  rows: ListPage<UsageRow>,
  quota?: QuotaStatus,
): Html =>
  html`<div class="head">
      <div>
        <h1>${title}</h1>
        <p class="lead">
          ${report.items.length === 0 ? "Nothing was consumed" : "What was consumed"} since
          ${report.since.slice(0, 10)}.
        </p>
      </div>
    </div>
    ${folded(periodForm(report, choice, rows.sorting), false, "Period, order and download")}${missingNodes(report.unanswered)}
    ${quota === undefined ? nothing : limitsTable(quota)}
    ${report.items.length === 0 ? nothing : html`<section>${paged(rows, usageTable({ ...report, items: rows.items }, rows.sorting))}</section>`}`;
