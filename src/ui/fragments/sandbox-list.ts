/** The table of the cluster's sandboxes. */
import type { SandboxInfo, SandboxPage, SandboxStats } from "../../domain/index.ts";
import { endText } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sandboxStatus } from "../frame/status.ts";
import {
  cpuText,
  endsIn,
  hasEnded,
  listedStatus,
  memoryText,
  portLinks,
  sandboxName,
  sandboxPath,
  type Visit,
} from "../models/sandboxes.ts";
import { confirmLink, projectNote, statusMark, timeAgo } from "./bits.ts";
import { actionsHead, table } from "./tables.ts";

export const portList = (box: SandboxInfo, visit: Visit): Html =>
  join(
    portLinks(box, visit).map(
      ({ port, text, href }) =>
        html`<span class="port">
          ${port}
          ${href === undefined ? html`<code>${text}</code>` : html`<a href="${href}" rel="noreferrer">${text}</a>`}
        </span>`,
    ),
  );

/** The time until the sandbox ends, which the page's script counts down. */
export const timeLeft = (box: SandboxInfo, now: number): Html =>
  box.end_at === undefined
    ? html`${endsIn(box, now)}`
    : html`<span data-until="${box.end_at}" title="${box.end_at}">${endsIn(box, now)}</span>`;

export const silentNodes = ({ unanswered = [] }: SandboxPage): Html =>
  join(
    unanswered.map(
      ({ node_id, reason }) =>
        html`<p class="err">
          No response from ${node_id}: ${reason}. Its sandboxes are shown as last heard of.
        </p>`,
    ),
  );

export interface SandboxRows {
  readonly boxes: readonly SandboxInfo[];
  readonly getName: (templateId: string) => string;
  /** Measurements of this node's sandboxes by id; empty at first. */
  readonly use: ReadonlyMap<string, SandboxStats>;
  readonly visit: Visit;
  readonly now: number;
}

const HEADS = [
  "Status",
  "Sandbox",
  "Template",
  "Node",
  "Ports",
  "Uses",
  "Age",
  "Ends",
  actionsHead,
];

const sandboxLabels = ({ labels }: SandboxInfo): Html => {
  const all = Object.entries(labels);
  if (all.length === 0) return nothing;
  return html`<span class="labels"
    >${join(
      all.slice(0, 4).map(([key, value]) => {
        const href = `/ui/sandboxes?${new URLSearchParams({ label: `${key}=${value}` }).toString()}`;
        return html`<a href="${href}">${key}=${value}</a>`;
      }),
    )}</span
  >`;
};

const sandboxNote = ({ end, note, warning }: SandboxInfo): Html => {
  const text = end === undefined ? note : endText(end);
  return html`${text === undefined ? nothing : html`<div class="sub">${text}</div>`}${
    warning === undefined ? nothing : html`<div class="sub">Warning: ${warning}</div>`
  }`;
};

/** Id: `sandbox-SANDBOX`. */
function row(box: SandboxInfo, { getName, use, visit, now }: SandboxRows): Html {
  const id = box.sandbox_id;
  const used = use.get(id);
  const template = getName(box.template_id) || box.template_id;
  return html`<tr id="sandbox-${id}">
    <td class="why">${statusMark(sandboxStatus(listedStatus(box)))}${sandboxNote(box)}</td>
    <th scope="row">
      <a class="row" href="${sandboxPath(id)}">${sandboxName(box)}</a>
      ${box.name === undefined ? nothing : html`<span class="sub">${id}</span>`}${projectNote(box)}${sandboxLabels(box)}
    </th>
    <td><a href="/ui/templates/${box.template_id}">${template}</a></td>
    <td><a href="/ui/nodes/${box.node_id}">${box.node_id}</a></td>
    <td>${portList(box, visit)}</td>
    <td class="sub">
      ${
        used === undefined
          ? nothing
          : html`<div>${cpuText(used)}</div>
              <div>${memoryText(used)}</div>`
      }
    </td>
    <td class="num">${timeAgo(box.created_at, now)}</td>
    <td class="num">${timeLeft(box, now)}</td>
    <td class="act">
      ${
        box.status === "DELETED" || box.unreachable === true
          ? nothing
          : confirmLink(sandboxPath(id, "/stop"), hasEnded(box) ? "Delete" : "Stop", "danger small")
      }
    </td>
  </tr>`;
}

export const sandboxRows = (rows: SandboxRows): Html =>
  html`<div class="boxes">
    ${table(
      "Sandboxes",
      HEADS,
      rows.boxes.map((box) => row(box, rows)),
    )}
  </div>`;
