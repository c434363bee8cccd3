/** The only places that ever show a token. */
import {
  type ClusterView,
  type CreatedAccessToken,
  type CreatedToken,
  reachTexts,
} from "../../domain/index.ts";
import { commandBox, copyable, facts, prose, timeAgo } from "../frame/bits.ts";
import { count } from "../frame/format.ts";
import { type Html, html, join } from "../frame/html.ts";
import { reachWarning } from "../models/cluster.ts";
import { commandLines } from "../models/command-lines.ts";
import { sentence } from "../models/templates.ts";

const ONCE = html`<p>Copy it now: it cannot be shown again.</p>`;

export const newAccessToken = (made: CreatedAccessToken, now: number): Html =>
  html`<div id="made">
    ${ONCE}${made.note && html`<p class="attention">${prose(sentence(made.note))}</p>`}
    ${facts([
      ["Token", copyable(made.token)],
      ["Name", made.name],
      ["Role", made.role],
      ["Project", made.project],
      ["Templates", made.templates?.join(", ")],
      ["Expires", made.expires_at === undefined ? "never" : timeAgo(made.expires_at, now)],
    ])}
    <p class="next">
      ${
        // The maker of the first token now has that token's role.
        made.note !== undefined && made.role !== "admin"
          ? html`<a class="btn" href="/ui/">Overview</a>`
          : html`<a class="btn" href="/ui/tokens">All tokens</a>`
      }
    </p>
  </div>`;

export function newJoinToken(view: ClusterView, made: CreatedToken, now: number): Html {
  const warning = reachWarning(view);
  return html`<div id="made">
    ${ONCE}${warning && html`<p class="attention">${warning}</p>`}
    <h2>On the other host</h2>
    ${commandBox(commandLines.of("cluster", "join", made.token), "Runs a daemon")}
    ${commandBox(commandLines.of("daemon", "--join", made.token), "Without a running daemon")}
    <h2>The token</h2>
    ${facts([
      ["Token", copyable(made.token)],
      ["Id", copyable(made.token_id)],
      ["Good for", count(made.uses_left, "node")],
      ["Expires", timeAgo(made.expires_at, now)],
      ["Ports", join(reachTexts(view.addresses).map((text) => html`<p>${sentence(text)}</p>`))],
    ])}
    <p class="next"><a class="btn" href="/ui/cluster">Back to the cluster</a></p>
  </div>`;
}
