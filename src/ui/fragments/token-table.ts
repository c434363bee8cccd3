import type { ClusterView } from "../../domain/index.ts";
import { tokenState } from "../models/cluster.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { confirmLink, statusMark, timeAgo } from "../frame/bits.ts";
import { PAGE_ROWS } from "../models/paging.ts";
import { andMore } from "./lists.ts";
import { table } from "./tables.ts";

const tokenRow = (token: ClusterView["tokens"][number], now: number): Html => {
  const { state, left } = tokenState(token, now);
  return html`<tr>
    <td>${statusMark(state)}</td>
    <th scope="row"><code>${token.token_id}</code></th>
    <td class="num">${token.uses_left}</td>
    <td class="num">${left}</td>
    <td class="num">${timeAgo(token.created_at, now)}</td>
    <td>
      ${
        state.word === "Good"
          ? confirmLink(`/ui/cluster/tokens/${token.token_id}/revoke`, "Revoke", "danger")
          : nothing
      }
    </td>
  </tr>`;
};

/** Join tokens without their secrets, which can't be shown again. Id: `tokens`. */
export const tokenTable = (view: ClusterView, now: number): Html =>
  html`<div id="tokens">
    ${
      view.tokens.length === 0
        ? html`<p class="dim">There are no join tokens, so no node can join.</p>`
        : table(
            "Join tokens",
            ["Status", "Token", "Uses left", "Expires", "Made", "Action"],
            view.tokens.slice(0, PAGE_ROWS).map((token) => tokenRow(token, now)),
          )
    }
    ${andMore(view.tokens.length, PAGE_ROWS)}
  </div>`;
