/** Page that searches the audit trails of all nodes. */
import type { AuditEntry, AuditPage, AuditRequest } from "../../domain/index.ts";
import { timeAgo } from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { folded, paged } from "../fragments/lists.ts";
import { pagingByToken } from "../models/paging.ts";

const text = (value: unknown): string => (typeof value === "string" ? value : "");

const row = (entry: AuditEntry, now: number): Html => {
  const { from, via, name, object, repeated } = entry.details ?? {};
  const details = `${text(name)} ${text(object)}`.trim();
  const times = typeof repeated === "number" ? ` (${repeated} more times)` : "";
  return html`<tr>
    <td class="num">${timeAgo(entry.at, now)}</td>
    <td>
      <span class="name" title="${entry.actor}">${entry.actor}</span>
      <div class="sub name" title="${text(from)}">${text(from)}</div>
    </td>
    <td class="wide"><code>${entry.action}</code></td>
    <td>
      <span class="clip id" title="${entry.subject}">${entry.subject}</span
      ><span class="clip sub" title="${details}">${details}</span>
    </td>
    <td class="${entry.result === "ok" ? "" : "text bad"}">${entry.result}${times}</td>
    <td>
      <span class="name">${entry.node_id}</span
      >${text(via) === "" ? nothing : html`<div class="sub name">via ${text(via)}</div>`}
    </td>
  </tr>`;
};

const FIELDS = [
  ["since", "Since", "2h, 7d or a date"],
  ["actor", "Who", "token:ci"],
  ["action", "Action", "DELETE"],
  ["subject", "What", "an id or name"],
  ["node", "Node", "a name"],
] as const;

const searchForm = (request: AuditRequest): Html =>
  html`<form class="filter" role="search" method="get" action="/ui/audit">
    ${join(
      FIELDS.map(
        ([name, label, hint]) =>
          html`<div class="field">
            <label for="audit-${name}">${label}</label
            ><input
              id="audit-${name}"
              name="${name}"
              value="${request[name] ?? ""}"
              placeholder="${hint}"
              maxlength="256"
              spellcheck="false"
            />
          </div>`,
      ),
    )}
    <button type="submit" class="btn">Search</button>
  </form>`;

export const auditPage = (
  page: AuditPage,
  request: AuditRequest,
  path: string,
  problem: string,
  now: number,
): Html =>
  html`<div class="head">
      <div>
        <h1>Audit trail</h1>
        <p class="lead">Changes, refused requests, sign-ins and sandbox access, on all nodes.</p>
      </div>
    </div>
    ${folded(
      searchForm(request),
      FIELDS.some(([name]) => request[name] !== undefined),
      "Filter",
    )}
    ${problem === "" ? nothing : html`<p class="err" role="alert">${problem}</p>`}
    ${join(
      page.unanswered.map(
        ({ node_id, reason }) =>
          html`<p class="attention">The rows of ${node_id} are missing: ${reason}.</p>`,
      ),
    )}
    ${paged(
      pagingByToken(page, path),
      page.items.length === 0
        ? html`<p class="dim">Nothing was found.</p>`
        : table(
            "Audit trail",
            ["When", "Who", "Action", "What", "Result", "Node"],
            page.items.map((entry) => row(entry, now)),
          ),
    )}`;
