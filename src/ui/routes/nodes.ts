/** Pages about the nodes and their cluster. */
import type { Hono } from "hono";
import { pagePath } from "./addresses.ts";
import { commandLines } from "../models/command-lines.ts";
import { takeListPage } from "../models/paging.ts";
import type { Ui, UiEnv } from "./context.ts";
import { clusterPage } from "../pages/cluster.ts";
import { NODE_COLUMNS, nodePage, nodesPage } from "../pages/nodes.ts";
import { createNames } from "../models/lookups.ts";
import { loadSandboxList } from "./sandboxes.ts";
import { nodeStatus } from "../frame/status.ts";

export function registerNodes(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/nodes", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const nodes = services.nodes.list();
    const list = takeListPage(
      nodes,
      pagePath(c),
      (node) => [node.node_id, node.driver, node.version],
      { columns: NODE_COLUMNS },
    );
    return ui.show(c, {
      title: "Nodes",
      tone: "idle",
      section: "nodes",
      jsonUrl: "/v1/nodes",
      command: commandLines.nodes(),
      body: nodesPage(nodes, list, visitor.now),
    });
  });
  app.get("/nodes/:id", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const isOperator = visitor.caller.project === undefined;
    const { node_id: id, drained } = services.nodes.get(c.req.param("id"));
    const [list, contents] = await Promise.all([
      loadSandboxList(ui, c, id),
      isOperator && drained ? services.cluster.contents(id) : undefined,
    ]);
    // Read again, because the node may have been found dead while it did not respond.
    const node = services.nodes.get(id);
    const cluster = isOperator ? { contents, view: services.cluster.view() } : undefined;
    return ui.show(c, {
      title: `${nodeStatus(node).word}: node ${node.node_id}`,
      tone: nodeStatus(node).tone,
      section: "nodes",
      jsonUrl: `/v1/nodes/${id === services.nodeId ? "self" : id}`,
      command: commandLines.sandboxes(node.node_id),
      extras: ["graphScript"],
      body: nodePage(node, list, visitor, cluster),
    });
  });
  app.get("/cluster", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    await services.status.caughtUp?.();
    const view = services.cluster.view();
    const isWell = view.quorum.available && view.divergence.length === 0;
    return ui.show(c, {
      title: view.quorum.available ? "Cluster" : "No quorum: cluster",
      tone: view.quorum.available ? (isWell ? "idle" : "warn") : "bad",
      section: "cluster",
      jsonUrl: "/v1/cluster",
      command: commandLines.cluster(),
      body: clusterPage(view, services.artifacts.swarms(), createNames(services), visitor),
    });
  });
}
