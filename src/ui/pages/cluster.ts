import {
  type ClusterView,
  type SwarmView,
  clusterAttention,
  warningAttention,
} from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { CLUSTER_ACTIONS } from "../actions/cluster.ts";
import { problemSection } from "../fragments/overview-parts.ts";
import { pageHead } from "../frame/bits.ts";
import type { Visitor } from "../frame/visitor.ts";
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
import { html, type Html } from "../frame/html.ts";
import type { Names } from "../models/names.ts";

export const clusterPage = (
  view: ClusterView,
  swarms: readonly SwarmView[],
  names: Names,
  visitor: Visitor,
): Html =>
  html`${pageHead({
    title: "Cluster",
    lead: clusterSentence(view),
    actions: actionLink(CLUSTER_ACTIONS.createToken, view, visitor, {
      look: view.clustered ? "" : "primary",
    }),
  })}
  ${problemSection(
    [...clusterAttention(view, visitor.now), ...warningAttention(view)].filter(
      ({ isPassing }) => !isPassing,
    ),
    visitor.now,
  )}
  ${view.clustered ? clusterSections(view, swarms, names, visitor) : memberTable(view, visitor)}`;

const clusterSections = (
  view: ClusterView,
  swarms: readonly SwarmView[],
  names: Names,
  visitor: Visitor,
): Html =>
  html`${quorumCard(view, visitor)}
    <section>
      <h2>Members</h2>
      ${memberTable(view, visitor)}
    </section>
    <section>
      <h2>Join tokens</h2>
      ${tokenTable(view, visitor)}
    </section>
    <section>
      <h2>Distribution</h2>
      ${swarmList(swarms)}
    </section>
    <details id="protocol">
      <summary>Details of the protocol</summary>
      <section>
        <h2>Leaders</h2>
        ${leaderTable(view, names, visitor.now)}
      </section>
      <section>
        <h2>Disagreement</h2>
        ${divergenceList(view, visitor.now)}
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
