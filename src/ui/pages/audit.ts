/** Page that searches the audit trails of all nodes. */
import type { AuditEntry, AuditPage, AuditRequest } from "../../domain/index.ts";
import { timeAgo } from "../fragments/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";

const text = (value: unknown): string => (typeof value === "string" ? value : "");

const row = (entry: AuditEntry, now: number): Html => {
  const { from, via, name, object, repeated } = entry.details ?? {};
  const times = typeof repeated === "number" ? ` (${repeated} more times)` : "";
  return html`<tr>
    <td class="num">${timeAgo(entry.at, now)}</td>
    <td>${entry.actor}</td>
    <td><code>${entry.action}</code></td>
    <td>${entry.subject} <span class="sub">${text(name)} ${text(object)}</span></td>
    <td>${entry.result}${times}</td>
    <td>${text(from)}</td>
    <td>${entry.node_id}${text(via) === "" ? "" : ` via ${text(via)}`}</td>
  </tr>`;
};

const FIELDS = [
  ["since", "Since", "2h, 7d or a date"],
  ["actor", "Who", "token:ci"],
  ["action", "Action", "DELETE"],
  ["subject", "What", "an id or name"],
  ["node", "Node", "a name"],
] as const;

export const auditPage = (
  page: AuditPage,
  request: AuditRequest,
  problem: string,
  now: number,
): Html => {
  const older = new URLSearchParams({ next_token: page.next_token ?? "" });
  for (const [name] of FIELDS) if (request[name] !== undefined) older.set(name, request[name]);
  return html`<div class="head">
      <div>
        <h1>Audit trail</h1>
        <p class="lead">Changes, refused requests, sign-ins and sandbox access, on all nodes.</p>
      </div>
    </div>
    <form class="card form" method="get" action="/ui/audit">
      ${problem === "" ? nothing : html`<p class="err" role="alert">${problem}</p>`}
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
      <div class="acts"><button type="submit" class="btn primary">Search</button></div>
    </form>
    ${join(
      page.unanswered.map(
        ({ node_id, reason }) =>
          html`<p class="attention">The rows of ${node_id} are missing: ${reason}.</p>`,
      ),
    )}
    ${
      page.items.length === 0
        ? html`<p class="dim">Nothing was found.</p>`
        : table(
            "Audit trail",
            ["When", "Who", "Action", "What", "Result", "From", "Node"],
            page.items.map((entry) => row(entry, now)),
          )
    }
    ${
      page.next_token === undefined
        ? nothing
        : html`<p class="next"><a class="btn" href="/ui/audit?${older.toString()}">Older</a></p>`
    }`;
};
