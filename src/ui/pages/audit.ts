/** Page that searches the audit trails of all nodes. */
import { type AppError, type AuditEntry, type AuditPage, isAppError } from "../../domain/index.ts";
import { missingNodes, pageHead, timeAgo } from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { folded, paged } from "../fragments/lists.ts";
import type { InputValues } from "../models/inputs.ts";
import { pagingByToken } from "../models/paging.ts";
import { sentence } from "../models/templates.ts";

const text = (value: unknown): string => (typeof value === "string" ? value : "");

const row = (entry: AuditEntry, now: number): Html => {
  const { from, via, name, object, repeated } = entry.details ?? {};
  const details = `${text(name)} ${text(object)}`.trim();
  const times = typeof repeated === "number" ? ` (${repeated} more times)` : "";
  return html`<tr id="audit-${entry.node_id}-${entry.sequence}">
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

export const AUDIT_FILTERS = [
  ["since", "Since", "2h, 7d or a date"],
  ["actor", "Who", "token:ci"],
  ["action", "Action", "DELETE"],
  ["subject", "What", "an id or name"],
  ["result", "Result", "ok or an error code"],
  ["node", "Node", "a name"],
] as const;

const searchForm = (request: InputValues): Html =>
  html`<form class="filter" role="search" method="get" action="/ui/audit">
    ${join(
      AUDIT_FILTERS.map(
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

const results = (page: AuditPage, path: string, now: number): Html =>
  html`${missingNodes(page.unanswered)}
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

export const auditPage = (
  page: AuditPage | AppError,
  request: InputValues,
  path: string,
  now: number,
): Html =>
  html`${pageHead({ title: "Audit trail", lead: "Changes, refused requests, sign-ins and sandbox access, on all nodes." })}
  ${folded(
    searchForm(request),
    AUDIT_FILTERS.some(([name]) => request[name] !== undefined),
    "Filter",
  )}
  ${isAppError(page) ? html`<p class="err" role="alert">${sentence(page.message)}</p>` : results(page, path, now)}`;
