import type { ClusterView, SwarmView } from "../../domain/index.ts";
import { clusterSentence } from "../models/cluster.ts";
import {
  divergenceList,
  leaderTable,
  memberTable,
  messageTable,
  quorumCard,
  sessionTable,
  swarmList,
} from "../fragments/cluster-parts.ts";
import { tokenTable } from "../fragments/token-table.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import type { Names } from "../models/names.ts";

export const clusterPage = (
  view: ClusterView,
  swarms: readonly SwarmView[],
  names: Names,
  now: number,
): Html =>
  html`<div class="head">
      <div>
        <h1>Cluster</h1>
        <p class="lead">${clusterSentence(view)}</p>
      </div>
      <div class="acts">
        ${
          view.clustered
            ? html`<a class="btn" href="/ui/cluster/tokens/new">Make a join token</a>`
            : nothing
        }
      </div>
    </div>
    ${view.clustered ? clusterSections(view, swarms, names, now) : memberTable(view, now)}`;

const clusterSections = (
  view: ClusterView,
  swarms: readonly SwarmView[],
  names: Names,
  now: number,
): Html =>
  html`${quorumCard(view)}
    <section>
      <h2>Members</h2>
      ${memberTable(view, now)}
    </section>
    <section>
      <h2>Join tokens</h2>
      ${tokenTable(view, now)}
    </section>
    <section>
      <h2>Distribution</h2>
      ${swarmList(swarms)}
    </section>
    <details id="protocol">
      <summary>Details of the protocol</summary>
      <section>
        <h2>Leaders</h2>
        ${leaderTable(view, names, now)}
      </section>
      <section>
        <h2>Disagreement</h2>
        ${divergenceList(view, now)}
      </section>
      <section>
        <h2>Sessions</h2>
        ${sessionTable(view)}
      </section>
      <section>
        <h2>Gossip</h2>
        ${messageTable(view)}
      </section>
    </details>`;
