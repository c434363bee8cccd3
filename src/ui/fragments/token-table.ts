import { type ClusterView, joinTokenState } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { CLUSTER_ACTIONS } from "../actions/cluster.ts";
import { html, type Html } from "../frame/html.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import { andMore } from "./lists.ts";
import { actionsHead, table } from "./tables.ts";

const tokenRow = (
  view: ClusterView,
  token: ClusterView["tokens"][number],
  visitor: Visitor,
): Html =>
  html`<tr id="token-${token.token_id}">
    <td>${statusMark(status(joinTokenState(token, visitor.now)))}</td>
    <th scope="row"><code>${token.token_id}</code></th>
    <td class="num">${token.uses_left}</td>
    <td class="num">${timeAgo(token.revoked_at ?? token.expires_at, visitor.now)}</td>
    <td class="num">${timeAgo(token.created_at, visitor.now)}</td>
    <td class="act">
      ${actionLink(CLUSTER_ACTIONS.revokeToken, { view, token }, visitor, { look: "danger small" })}
    </td>
  </tr>`;

/** Join tokens without their secrets, which can't be shown again. */
export const tokenTable = (view: ClusterView, visitor: Visitor): Html =>
  html`<div id="tokens">
    ${
      view.tokens.length === 0
        ? html`<p class="dim">There are no join tokens, so no node can join.</p>`
        : table(
            "Join tokens",
            ["Status", "Token", "Uses left", "Expires", "Made", actionsHead],
            view.tokens.slice(0, PAGE_ROWS).map((token) => tokenRow(view, token, visitor)),
          )
    }
    ${andMore(view.tokens.length, PAGE_ROWS)}
  </div>`;
