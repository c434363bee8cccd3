/** The parts of the cluster page. */
import {
  differingOn,
  guestGroupTexts,
  lostNames,
  memberState,
  type ClusterView,
  type MemberView,
  type SwarmView,
} from "../../domain/index.ts";
import { isSpreading, messagesSentence, sessionStatus } from "../models/cluster.ts";
import { count, formatDuration } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";
import { actionLink } from "../actions/action.ts";
import { CLUSTER_ACTIONS } from "../actions/cluster.ts";
import { NODE_ACTIONS } from "../actions/nodes.ts";
import { commandLines } from "../models/command-lines.ts";
import { sentence } from "../models/templates.ts";
import { commandBox, copyable, emptyState, facts, statusMark, timeAgo } from "../frame/bits.ts";
import { shareBars } from "./swarm-bars.ts";
import { table } from "./tables.ts";
import { andMore } from "./lists.ts";
import type { Names } from "../models/names.ts";

const MAX_LEADERS = 50;
const MAX_SWARMS = 10;
const MAX_LOST_NAMES = 20;

export const quorumCard = (view: ClusterView, visitor: Visitor): Html =>
  html`<div id="quorum" class="card">
    ${facts([
      ["Quorum", statusMark(status(view.quorum.available ? "OK" : "NO_QUORUM"))],
      [
        "What it means",
        view.quorum.note || "A majority of the voters is up. All changes are possible.",
      ],
      [
        "Voters",
        join(view.quorum.voters.map((name, at) => html`${at > 0 ? ", " : ""}${voter(view, name)}`)),
      ],
      [
        "Configuration",
        `${view.quorum.number}${view.quorum.changing ? ", voters are being changed" : ""}`,
      ],
      ["Cluster", view.cluster_id === "" ? undefined : copyable(view.cluster_id)],
      ["Guests", guestGroupTexts(view).map(sentence).join(" ") || undefined],
      ["Lost data", (view.losses ?? []).length === 0 ? undefined : lossList(view, visitor)],
      ["State here", html`<code title="${view.state_hash}">${view.state_hash.slice(0, 12)}</code>`],
    ])}
  </div>`;

const lossList = (view: ClusterView, visitor: Visitor): Html =>
  html`${join(
    (view.losses ?? []).map(
      (loss) => html`<p>With ${loss.node_id}: ${lostNames(loss, MAX_LOST_NAMES).join(", ")}.</p>`,
    ),
  )}
  ${actionLink(CLUSTER_ACTIONS.acknowledge, view, visitor, { look: "small" })}`;

const voter = (view: ClusterView, name: string): Html =>
  view.quorum.alive.includes(name) ? html`${name}` : html`<del>${name}</del>`;

const sync = (member: MemberView): Html => {
  if (member.self) return html`<span class="dim">this node</span>`;
  if (member.in_sync === null) return html`<span class="dim">not compared</span>`;
  return statusMark(status(member.in_sync ? "IN_SYNC" : "BEHIND"));
};

const memberRow = (view: ClusterView, member: MemberView, visitor: Visitor): Html => {
  const { node_id: id } = member;
  const { drain, undrain, remove } = NODE_ACTIONS;
  return html`<tr id="member-${id}">
    <td>${statusMark(status(memberState(member)))}</td>
    <th scope="row"><a class="row" href="/ui/nodes/${id}">${id}</a></th>
    <td>${member.voter ? "voter" : nothing}</td>
    <td>
      <meter
        min="0"
        max="100"
        value="${member.coverage_pct}"
        aria-label="Replicas ready on ${id}"
      ></meter>
      ${member.ready} of ${member.wanted}
    </td>
    <td>${sync(member)}</td>
    <td class="num">${member.lag_ms === undefined ? "–" : `${Math.round(member.lag_ms)} ms`}</td>
    <td class="num">${timeAgo(member.liveness_since, visitor.now)}</td>
    <td>
      <div class="acts">
        ${actionLink(member.drained ? undrain : drain, { id, view }, visitor, { look: "small" })}
        ${actionLink(remove, { id, view }, visitor, { look: "small danger" })}
      </div>
    </td>
  </tr>`;
};

const MEMBER_HEADS = [
  "Status",
  "Node",
  "Vote",
  "Replicas ready",
  "State",
  "Lag",
  "Since",
  "Action",
];

export const memberTable = (view: ClusterView, visitor: Visitor): Html =>
  html`<div id="members">
    ${
      view.waiting_for !== undefined
        ? emptyState("This node is in no cluster yet", `It waits for ${view.waiting_for}.`)
        : view.members.length === 0
          ? emptyState(
              "This node is not in a cluster",
              "Everything works, but only on this host. To make a cluster, make a join token here, and use it on another host.",
              commandBox(commandLines.of("cluster", "token"), "Or"),
            )
          : table(
              "Members",
              MEMBER_HEADS,
              view.members.map((member) => memberRow(view, member, visitor)),
            )
    }
  </div>`;

export const leaderTable = (view: ClusterView, names: Names, now: number): Html => {
  const valid = view.leaders.filter((leader) => leader.valid);
  return html`<div id="leaders">
    ${
      valid.length === 0
        ? html`<p class="dim">There are no leaders, because there is no work.</p>`
        : table(
            "Leaders",
            ["Template", "Leader", "Epoch", "Since"],
            valid.slice(0, MAX_LEADERS).map(
              (leader) =>
                html`<tr id="leader-${leader.template_id}">
                  <th scope="row">
                    <a class="row" href="/ui/templates/${leader.template_id}"
                      >${names.template(leader.template_id)}</a
                    >
                  </th>
                  <td>${leader.node_id}</td>
                  <td class="num">${leader.epoch}</td>
                  <td class="num">${timeAgo(leader.since, now)}</td>
                </tr>`,
            ),
          )
    }
    ${
      valid.length > MAX_LEADERS
        ? html`<p class="dim">and ${count(valid.length - MAX_LEADERS, "leader")} more</p>`
        : nothing
    }
  </div>`;
};

export const divergenceList = (view: ClusterView, now: number): Html =>
  html`<div id="divergence">
    ${
      view.divergence.length === 0
        ? html`<p class="dim">All nodes are in sync with this one.</p>`
        : join(
            view.divergence.map(
              (divergence) =>
                html`<p>
                    ${statusMark(status("BEHIND"))} ${divergence.node_id} and ${view.node_id} have
                    disagreed ${differingOn(divergence)} since ${timeAgo(divergence.since, now)}
                  </p>
                  <ul>
                    ${join(
                      divergence.entries.map(
                        (entry) =>
                          html`<li>
                            <code>${entry.kind}/${entry.id}</code> of ${entry.owner}: version
                            ${entry.here} here, ${entry.there} there
                          </li>`,
                      ),
                    )}
                  </ul>`,
            ),
          )
    }
  </div>`;

/** Lists the running distributions. */
export function swarmList(swarms: readonly SwarmView[]): Html {
  const spreading = swarms.filter(isSpreading);
  return html`<div id="swarms">
    ${
      spreading.length === 0
        ? html`<p class="dim">Nothing is being distributed.</p>`
        : join(
            spreading.slice(0, MAX_SWARMS).map(
              (swarm) =>
                html`<div class="card">
                  <p><code>${swarm.artifact_id}</code></p>
                  ${shareBars(swarm, [], undefined)}
                </div>`,
            ),
          )
    }
    ${andMore(spreading.length, MAX_SWARMS)}
  </div>`;
}

/**
 * Lists sessions. A session is alive while its beat increases. A new incarnation begins a new
 * session.
 */
export const sessionTable = (view: ClusterView): Html =>
  html`<div id="sessions">
    ${
      view.sessions.length === 0
        ? html`<p class="dim">No sessions. Only members of a cluster have sessions.</p>`
        : table(
            "Sessions",
            ["Status", "Node", "Incarnation", "Beat", "Term"],
            view.sessions.map(
              (session) =>
                html`<tr>
                  <td>${statusMark(sessionStatus(session))}</td>
                  <th scope="row">${session.node_id}</th>
                  <td class="num">${session.incarnation}</td>
                  <td class="num">${session.beat}</td>
                  <td class="num">${formatDuration(session.term_ms)}</td>
                </tr>`,
            ),
          )
    }
  </div>`;

/** Counts messages between nodes since the start of the daemon, by result. */
export const messageTable = (view: ClusterView): Html =>
  html`<div id="messages">
    ${
      Object.keys(view.messages).length === 0
        ? html`<p class="dim">No messages yet.</p>`
        : html`<details id="message-counts">
            <summary>${messagesSentence(view)}</summary>
            ${table(
              "Messages since the start",
              ["Message and result", "Count"],
              Object.entries(view.messages)
                .sort(([first], [other]) => (first < other ? -1 : 1))
                .map(
                  ([name, number]) =>
                    html`<tr>
                      <th scope="row"><code>${name}</code></th>
                      <td class="num">${number}</td>
                    </tr>`,
                ),
            )}
          </details>`
    }
  </div>`;
