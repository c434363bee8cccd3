import type { NodeFact, SandboxPage } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { count } from "../frame/format.ts";
import { nodeCard, nodeFacts } from "../fragments/node-facts.ts";
import { silentNodes } from "../fragments/sandbox-list.ts";
import { sandboxTable } from "../fragments/sandbox-table.ts";

const HEADS = ["Status", "Node", "Driver", "Disk", "Guest image", "Daemon", "Started"];

export const nodesPage = (nodes: readonly NodeFact[], now: number): Html =>
  html`<div class="head">
      <div>
        <h1>Nodes</h1>
        <p class="lead">
          ${nodes.length === 1 ? "This node is not in a cluster." : count(nodes.length, "node")}
        </p>
      </div>
    </div>
    <div class="tbl">
      <table class="rows">
        <caption class="vh">
          Nodes
        </caption>
        <thead>
          <tr>
            ${join(HEADS.map((name) => html`<th scope="col">${name}</th>`))}
          </tr>
        </thead>
        <tbody>
          ${join(nodes.map((node) => nodeCard(node, now)))}
        </tbody>
      </table>
    </div>`;

const moreLink = (nodeId: string, { next_token }: SandboxPage): Html =>
  next_token === undefined
    ? nothing
    : html`<p>
        <a href="/ui/sandboxes?${new URLSearchParams({ node: nodeId, next_token }).toString()}"
          >Older sandboxes</a
        >
      </p>`;

export const nodePage = (
  node: NodeFact,
  page: SandboxPage,
  getName: (templateId: string) => string,
  now: number,
): Html =>
  html`${nodeFacts(node, now)}
    <section
      id="node-sandboxes"
      hx-get="/ui/nodes/${node.node_id}"
      hx-trigger="sandboxes-changed from:body"
      hx-select="#node-sandboxes"
      hx-target="#node-sandboxes"
      hx-swap="outerMorph"
    >
      <h2>Sandboxes</h2>
      ${silentNodes(page)}
      ${page.items.length === 0 && page.unanswered !== undefined ? nothing : sandboxTable(page.items, getName, now)}
      ${moreLink(node.node_id, page)}
    </section>`;
