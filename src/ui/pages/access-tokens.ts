/** Pages about access tokens: the list, the form, and the only page that shows a token. */
import { ROLES, ROLE_DESCRIPTIONS } from "../../domain/index.ts";
import type { AccessTokenView, CreatedAccessToken, Role } from "../../domain/index.ts";
import { commandBox, confirmLink, copyable, facts, statusMark, timeAgo } from "../frame/bits.ts";
import { selectOptions } from "../fragments/inputs.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { formFields, submitButton, type PageContext } from "../frame/layout.ts";
import { accessLines, accessTokenStatus } from "../models/access.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { shortList } from "../models/redo.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";

const DAY = 86_400;
/** Selectable lifetimes in seconds; blank for none. */
const LIFETIMES: readonly (readonly [string, string])[] = [
  [String(DAY), "1 day"],
  [String(7 * DAY), "7 days"],
  [String(30 * DAY), "30 days"],
  [String(365 * DAY), "1 year"],
  ["", "Until it is revoked"],
];

const head = (title: string, lead: string, acts: Html = nothing): Html =>
  html`<div class="head">
    <div>
      <h1>${title}</h1>
      <p class="lead">${lead}</p>
    </div>
    ${acts}
  </div>`;

const row = (token: AccessTokenView, now: number): Html => {
  const { state, left } = accessTokenStatus(token, now);
  const used = token.last_used_at;
  return html`<tr>
    <td>${statusMark(state)}</td>
    <th scope="row">
      <span class="name" title="${token.name}">${token.name}</span
      ><code class="sub">${token.token_id}</code>
    </th>
    <td>
      ${token.role}${token.project && html`<div class="sub name" title="${token.project}">in ${token.project}</div>`}
    </td>
    <td class="text">${shortList(token.templates ?? [])}</td>
    <td class="num">
      ${left}
      <div class="sub">
        ${used === undefined ? "not used yet" : html`used ${timeAgo(used, now)}`}
      </div>
    </td>
    <td>
      ${timeAgo(token.created_at, now)}<span class="sub clip by" title="${token.created_by}"
        >by ${token.created_by}</span
      >
    </td>
    <td class="act">
      ${
        token.state === "active"
          ? confirmLink(`/ui/tokens/${token.token_id}/revoke`, "Revoke", "danger small")
          : nothing
      }
    </td>
  </tr>`;
};

export const listTokenColumns = (now: number): SortColumns<AccessTokenView> => ({
  Status: byStatus((token) => accessTokenStatus(token, now).state),
  Token: byText((token) => token.name),
  Role: byNumber((token) => ROLES.indexOf(token.role)),
  Expires: byTime((token) => token.expires_at),
  Made: byTime((token) => token.created_at),
});

export const accessTokensPage = (
  list: ListPage<AccessTokenView>,
  required: boolean,
  now: number,
): Html =>
  html`${head(
    "Access tokens",
    required
      ? "Requests over TCP need a token at every node, also those that only read."
      : "The first token changes how all nodes are reached: from then on, requests over TCP need a token, also those that only read.",
    html`<div class="acts"><a class="btn primary" href="/ui/tokens/new">Make a token</a></div>`,
  )}
  ${searchableList(list, {
    id: "tokens",
    label: "Name, id, role, project or status",
    empty: html`<p class="dim">There are no access tokens.</p>`,
    rows: table(
      "Access tokens",
      ["Status", "Token", "Role", "Templates", "Expires", "Made", actionsHead],
      list.items.map((token) => row(token, now)),
      { sorting: list.sorting },
    ),
  })}`;

export interface AccessTokenForm {
  readonly name: string;
  readonly role: string;
  readonly project: string;
  readonly templates: string;
  readonly ttl_seconds: string;
  readonly e2b: string;
}

const roleText = (role: Role): [string, string] => [role, `${role}: ${ROLE_DESCRIPTIONS[role]}`];

export const newAccessTokenPage = (
  page: PageContext,
  values: AccessTokenForm,
  problem: string,
): Html =>
  html`${head("Make an access token", "For people, scripts and SDKs that reach a node over TCP.")}
    <form class="card form" method="post" action="/ui/tokens">
      ${formFields(page)}${
        problem === "" ? nothing : html`<p class="err" role="alert">${problem}</p>`
      }
      <div class="field">
        <label for="a-name">Name</label>
        <input id="a-name" name="name" value="${values.name}" maxlength="64" spellcheck="false" />
        <span class="hint">Appears in the audit trail. Without one it gets a number.</span>
      </div>
      <div class="field">
        <label for="a-role">Role</label>
        <select id="a-role" name="role">
          ${selectOptions(ROLES.map(roleText), values.role)}
        </select>
        <span class="hint">Each role includes those above it.</span>
      </div>
      <div class="field">
        <label for="a-project">Project</label>
        <input id="a-project" name="project" value="${values.project}" spellcheck="false" />
        <span class="hint">The token sees only what this project owns. Blank: all projects.</span>
      </div>
      <div class="field">
        <label for="a-templates">Templates</label>
        <input id="a-templates" name="templates" value="${values.templates}" spellcheck="false" />
        <span class="hint"
          >For the role use: ids, names or tags, separated by commas; * stands for any text. Blank:
          all.</span
        >
      </div>
      <div class="field">
        <label for="a-ttl">Good for</label>
        <select id="a-ttl" name="ttl_seconds">
          ${selectOptions(LIFETIMES, values.ttl_seconds)}
        </select>
      </div>
      <div class="field">
        <label for="a-form">Form</label>
        <select id="a-form" name="e2b">
          ${selectOptions(
            [
              ["", "Usual"],
              ["on", "For E2B's SDKs"],
            ],
            values.e2b,
          )}
        </select>
      </div>
      <div class="acts">
        ${submitButton(page, "Make token", "primary")}<a class="btn" href="/ui/tokens">Back</a>
      </div>
    </form>`;

/** The only page that ever shows the token. */
export const accessTokenMadePage = (made: CreatedAccessToken, now: number): Html =>
  html`${head("The token is made", "It is shown here only: this page cannot be opened again.")}
    ${made.note === undefined ? nothing : html`<p class="attention">${made.note}.</p>`}
    <section class="card" id="made">
      ${facts([
        ["Token", copyable(made.token)],
        ["Name", made.name],
        ["Role", made.role],
        ["Project", made.project],
        ["Templates", (made.templates ?? []).join(", ")],
        ["Expires", made.expires_at === undefined ? "never" : timeAgo(made.expires_at, now)],
      ])}
      ${commandBox(accessLines.revoke(made.name), "Revoke")}
    </section>
    <p class="next"><a class="btn" href="/ui/tokens">All tokens</a></p>`;
