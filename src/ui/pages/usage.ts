/** Shows what projects have consumed in a period, and one project's limits with their use. */

import {
  type AppError,
  type QuotaStatus,
  USAGE_PERIODS,
  type UsageReport,
  type UsageRow,
  durationText,
} from "../../domain/index.ts";
import { missingNodes, pageHead, useMeter } from "../frame/bits.ts";
import { sentence } from "../models/templates.ts";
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
      row("Networks", String, limits.max_networks, used.networks),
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
        html`<tr id="usage-${row.project}-${row.period_start}">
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

/** The address's query, with the defaults that the page has applied. */
export type UsageChoice = Readonly<Partial<Record<"project" | "from" | "to" | "period", string>>>;

const periodForm = (
  { project = "", from = "", to = "", period }: UsageChoice,
  sorting?: Sorting,
): Html =>
  html`<form class="filter" method="get" action="/ui/usage">
    ${searchField("project", "Project", project)}
    <label for="from">From</label><input type="date" id="from" name="from" value="${from}" />
    <label for="to">To</label><input type="date" id="to" name="to" value="${to}" />
    <label for="period">Rows</label
    ><select id="period" name="period">
      ${join(USAGE_PERIODS.map((other) => html`<option value="${other}" ${other === period ? html` selected` : nothing}>${other === "total" ? "Totals" : `By ${other}`}</option>`))}
    </select>
    ${sorting && sortField(sorting)}
    <button class="btn">Show</button
    ><button class="btn" name="format" value="csv">Download CSV</button>
  </form>`;

export const usageRefusal = (title: string, choice: UsageChoice, error: AppError): Html =>
  html`${pageHead({ title, lead: html`<span class="err">${sentence(error.message)}</span>` })}${periodForm(choice)}`;

/** @param quota absent for all projects, and for a deleted one */
export function usagePage(
  title: string,
  report: UsageReport,
  choice: UsageChoice,
  rows: ListPage<UsageRow>,
  quota?: QuotaStatus,
): Html {
  const { items, since, period, unanswered } = report;
  const from = since.slice(0, 10);
  const days = choice.to ? `from ${from} to ${choice.to}` : `since ${from}`;
  const lead = `${items.length === 0 ? "Nothing" : "What"} was consumed ${days}.`;
  return html`${pageHead({ title, lead })}
  ${folded(periodForm({ ...choice, from, period }, rows.sorting), false, "Period, order and download")}${missingNodes(unanswered)}
  ${quota === undefined ? nothing : limitsTable(quota)}
  ${items.length === 0 ? nothing : html`<section>${paged(rows, usageTable({ ...report, items: rows.items }, rows.sorting))}</section>`}`;
}
