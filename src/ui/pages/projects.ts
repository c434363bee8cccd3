/** Pages about projects: the list, and one project with its quotas, graphs and usage. */
import {
  findLimit,
  type Project,
  type QuotaStatus,
  type Resource,
  type UsageReport,
  type SuspensionReport,
} from "../../domain/index.ts";
import { TOKEN_ACTIONS } from "../actions/access-tokens.ts";
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { PROJECT_ACTIONS, projectPath } from "../actions/projects.ts";
import {
  commandBox,
  emptyState,
  facts,
  missingNodes,
  pageHead,
  timeAgo,
  useMeter,
} from "../frame/bits.ts";
import { graphsPlaceholder } from "../fragments/graphs.ts";
import { table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { commandLines } from "../models/command-lines.ts";
import { sleepText } from "../models/templates.ts";
import { limitsTable, usageTable } from "./usage.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { policyCard } from "../fragments/project-policy.ts";
import { suspensionCard } from "../fragments/suspension.ts";

const { create, edit, suspend, resume, remove } = PROJECT_ACTIONS;

const COLUMNS: readonly (readonly [string, Resource, (value: number) => string])[] = [
  ["Running sandboxes", "sandboxes", String],
  ["Memory", "memory_mib", (mib) => formatSize(mib * 1024 ** 2)],
  ["Processors", "cpus", String],
  ["Disk", "disk_bytes", formatSize],
];

type ProjectRow = QuotaStatus & Pick<Project, "suspended">;

function row({ project, limits, used, suspended }: ProjectRow): Html {
  const cells = COLUMNS.map(([label, resource, format]) => {
    const [use, limit] = [used[resource], findLimit(limits, resource)];
    return html`<td class="num">
      ${
        limit === undefined
          ? html`${format(use)} <span class="sub">no limit</span>`
          : html`${format(use)} of ${format(limit)}${useMeter(`${label} used`, use, limit)}`
      }
    </td>`;
  });
  return html`<tr id="project-${project}">
    <th scope="row">
      <a class="row" href="${projectPath(project)}">${project}</a
      >${suspended === undefined ? nothing : html` <span class="sub">suspended</span>`}
    </th>
    ${cells}
  </tr>`;
}

const lastKnown = (quotas: readonly QuotaStatus[]): Html => {
  const silent = [...new Set(quotas.flatMap(({ unanswered }) => unanswered))];
  return silent.length === 0
    ? nothing
    : html`<p class="err">No response from ${silent.join(", ")}: the last known use counts.</p>`;
};

export const projectsPage = (list: ListPage<ProjectRow>, visitor: Visitor): Html =>
  html`${pageHead({
    title: "Projects",
    lead: "A project's tokens see only what it owns, and what is shared with all projects.",
    actions: actionLink(create, undefined, visitor),
  })}
  ${lastKnown(list.items)}
  ${searchableList(list, {
    id: "projects",
    label: "Name",
    empty: emptyState(
      "No projects yet",
      "Create one for each customer or team, with its own limits.",
      commandBox(commandLines.of("project", "create", "NAME"), "Or"),
    ),
    rows: table("Projects", ["Project", ...COLUMNS.map(([label]) => label)], list.items.map(row), {
      sorting: list.sorting,
    }),
  })}`;

export function projectPage(
  project: Project & { readonly owned: readonly string[] },
  quota: QuotaStatus,
  report: UsageReport,
  visitor: Visitor,
  suspension?: SuspensionReport,
): Html {
  const { name } = project;
  const { now } = visitor;
  const disk = Object.entries(quota.disk).map(([kind, bytes]) => `${kind} ${formatSize(bytes)}`);
  return html`${pageHead({
      title: name,
      lead: html`Created ${timeAgo(project.created_at, now)} by ${project.created_by}.`,
      crumb: { href: "/ui/projects", text: "Projects" },
      actions: html`<a class="btn" href="/ui/sandboxes?project=${name}">Sandboxes</a
        >${actionLink(TOKEN_ACTIONS.create, undefined, visitor, { look: "", query: { project: name } })}${actionLink(edit, project, visitor)}${actionLink(suspend, project, visitor)}${actionLink(resume, project, visitor)}${actionLink(remove, project, visitor)}`,
    })}
    ${suspension === undefined ? nothing : suspensionCard(suspension, now)}
    ${lastKnown([quota])}${limitsTable(quota)}${graphsPlaceholder({ project: name })}
    <section>
      <h2>Usage since ${report.since.slice(0, 10)}</h2>
      ${missingNodes(report.unanswered)}
      ${report.items.length === 0 ? html`<p class="dim">Nothing was consumed.</p>` : usageTable(report)}
    </section>
    ${policyCard(project)}
    <section class="card">
      <h2>Facts</h2>
      ${facts([
        ["Owns", project.owned.join(", ")],
        ["Disk", disk.join(", ")],
        ["Sandboxes sleep", sleepText(project)],
        ["Image folders", project.image_paths?.join(", ") || "none"],
        ["Private addresses", project.private_addresses?.join(", ") || "none"],
        ["Registry logins", project.registry_logins?.join(", ") || "none"],
      ])}
    </section>`;
}
