import type { ClusterView } from "../../domain/index.ts";
import { healthItems, type HealthItem } from "../models/cluster.ts";
import { html, join, type Html } from "../frame/html.ts";
import { statusMark, tile, timeAgo } from "../frame/bits.ts";

const itemTile = (item: HealthItem, now: number): Html =>
  tile(
    "/ui/cluster",
    item.name,
    statusMark(item.state),
    item.since === undefined
      ? item.detail
      : html`${item.detail}, since ${timeAgo(item.since, now)}`,
  );

/** Summary of the cluster's health. Outside of a cluster it explains how to create one. */
export const healthStrip = (view: ClusterView, now: number): Html =>
  view.clustered
    ? html`<div id="cluster-health" class="tiles">
        ${join(healthItems(view).map((item) => itemTile(item, now)))}
      </div>`
    : view.waiting_for !== undefined
      ? html`<div id="cluster-health" class="card">
          <b>This node is in no cluster yet</b>, and waits for ${view.waiting_for}.
        </div>`
      : html`<div id="cluster-health" class="card">
          <b>This node is alone</b>, its own quorum. The <a href="/ui/cluster">Cluster</a> page
          shows how to add nodes.
        </div>`;
