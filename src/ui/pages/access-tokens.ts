/** The list of access tokens. */
import {
  type AccessTokenList,
  type AccessTokenView,
  NO_ADMIN_WARNING,
  ROLES,
  hasAdminToken,
} from "../../domain/index.ts";
import { TOKEN_ACTIONS, needsNoToken } from "../actions/access-tokens.ts";
import { actionLink } from "../actions/action.ts";
import { pageHead, prose, statusMark, timeAgo } from "../frame/bits.ts";
import { actionsHead, table } from "../fragments/tables.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";
import { sentence } from "../models/templates.ts";
import { shortList } from "../frame/format.ts";

const row = (token: AccessTokenView, visitor: Visitor): Html => {
  const { now } = visitor;
  const used = token.last_used_at;
  const end = token.revoked_at ?? token.expires_at;
  return html`<tr id="token-${token.token_id}">
    <td>${statusMark(status(token.state))}</td>
    <th scope="row">
      <span class="name" title="${token.name}">${token.name}</span
      ><code class="sub">${token.token_id}</code>
    </th>
    <td>
      ${token.role}${token.project && html`<div class="sub name" title="${token.project}">in ${token.project}</div>`}
    </td>
    <td class="text">${shortList(token.templates ?? [])}</td>
    <td class="num">
      ${end === undefined ? "never" : timeAgo(end, now)}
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
      ${actionLink(TOKEN_ACTIONS.revoke, token, visitor, { look: "danger small" })}
    </td>
  </tr>`;
};

export const ACCESS_TOKEN_COLUMNS: SortColumns<AccessTokenView> = {
  Status: byStatus((token) => status(token.state)),
  Token: byText((token) => token.name),
  Role: byNumber((token) => ROLES.indexOf(token.role)),
  Expires: byTime((token) => token.expires_at),
  Made: byTime((token) => token.created_at),
};

export const accessTokensPage = (
  tokens: AccessTokenList,
  list: ListPage<AccessTokenView>,
  visitor: Visitor,
): Html =>
  html`${pageHead({
    title: "Access tokens",
    lead: needsNoToken(tokens)
      ? "The first token changes how all nodes are reached: from then on, requests over TCP need a token, also those that only read."
      : "Requests over TCP need a token, also those that only read.",
    actions: actionLink(TOKEN_ACTIONS.create, undefined, visitor),
  })}
  ${needsNoToken(tokens) || hasAdminToken(tokens) ? nothing : html`<p class="attention">${prose(sentence(NO_ADMIN_WARNING))}</p>`}
  ${searchableList(list, {
    id: "tokens",
    label: "Name, id, role, project or status",
    empty: html`<p class="dim">There are no access tokens.</p>`,
    rows: table(
      "Access tokens",
      ["Status", "Token", "Role", "Templates", "Expires", "Made", actionsHead],
      list.items.map((token) => row(token, visitor)),
      { sorting: list.sorting },
    ),
  })}`;
