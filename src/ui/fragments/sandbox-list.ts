/** The table of the cluster's sandboxes. */
import type { NodeFact, SandboxInfo, SandboxPage, SandboxStats } from "../../domain/index.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { endText } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sandboxStatus } from "../frame/status.ts";
import {
  cpuText,
  endsIn,
  listedStatus,
  memoryText,
  portLinks,
  sandboxName,
  sandboxPath,
  type Visit,
} from "../models/sandboxes.ts";
import { confirmLink, projectNote, selectBox, statusMark, timeAgo } from "./bits.ts";
import { selectionBar } from "./selection-bar.ts";
import { actionsHead, table } from "./tables.ts";

/** @param isShort for lists, where the addresses would be too wide */
export const portList = (box: SandboxInfo, visit: Visit, isShort = false): Html =>
  join(
    portLinks(box, visit).map(({ port, text, href }) => {
      const shown = isShort ? port : text;
      return html`<span class="port">
        ${isShort ? nothing : port}
        ${href === undefined ? html`<span title="${text}">${shown}</span>` : html`<a href="${href}" title="${text}" rel="noreferrer">${shown}</a>`}
      </span>`;
    }),
  );

/** The time until the sandbox ends, which the page's script counts down. */
export const timeLeft = (box: SandboxInfo, now: number): Html =>
  // Each use moves the end by an idle timeout, so a countdown would be wrong.
  box.end_at === undefined || box.idle_end_at !== undefined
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
  /** Measurements by id; empty at first. */
  readonly use: ReadonlyMap<string, SandboxStats>;
  readonly visit: Visit;
  readonly nodes: readonly NodeFact[];
  readonly now: number;
}

const HEADS = [
  "Status",
  "Sandbox",
  "Template and node",
  "Ports",
  "Uses",
  "Started and ends",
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

/** The action that ends or continues the sandbox without a loss, by its status. */
const SWITCHES: Readonly<Partial<Record<SandboxInfo["status"], readonly [string, string]>>> = {
  RUNNING: ["pause", "Pause"],
  PAUSED: ["resume", "Resume"],
  STOPPED: ["start", "Start"],
};

function rowActions(box: SandboxInfo, nodes: readonly NodeFact[]): Html {
  const { sandbox_id: id, status } = box;
  const [action, text = ""] = SWITCHES[status] ?? [];
  const isOffered = action !== undefined && findObstacle(action, box, nodes) === undefined;
  return html`${isOffered ? confirmLink(sandboxPath(id, `/${action}`), text, "small") : nothing}
  ${confirmLink(sandboxPath(id, "/delete"), "Delete", "danger small")}`;
}

const recoverLink = ({ sandbox_id, unreachable, checkpoint }: SandboxInfo): Html =>
  unreachable === true && checkpoint !== undefined
    ? confirmLink(sandboxPath(sandbox_id, "/recover"), "Recover", "small")
    : nothing;

/** Id: `sandbox-SANDBOX`. */
function row(box: SandboxInfo, { getName, use, visit, nodes, now }: SandboxRows): Html {
  const id = box.sandbox_id;
  const used = use.get(id);
  const template = getName(box.template_id) || box.template_id;
  const isPresent = box.status !== "DELETED" && box.unreachable !== true;
  return html`<tr id="sandbox-${id}">
    <td class="why">${statusMark(sandboxStatus(listedStatus(box)))}${sandboxNote(box)}</td>
    <th scope="row">
      ${isPresent ? selectBox(id, sandboxName(box)) : nothing}<a
        class="row"
        href="${sandboxPath(id)}"
        title="${sandboxName(box)}"
        >${sandboxName(box)}</a
      >
      ${box.name === undefined ? nothing : html`<span class="sub">${id}</span>`}${projectNote(box)}${sandboxLabels(box)}
    </th>
    <td>
      <div><a href="/ui/templates/${box.template_id}" title="${template}">${template}</a></div>
      <a class="sub" href="/ui/nodes/${box.node_id}">${box.node_id}</a>
      ${box.durable === true || box.checkpoint ? html`<div class="sub">durable</div>` : nothing}
    </td>
    <td>${portList(box, visit, true)}</td>
    <td class="sub num">
      ${
        used === undefined
          ? nothing
          : html`<div>${cpuText(used)}</div>
              <div>${memoryText(used)}</div>`
      }
    </td>
    <td class="num">
      ${timeAgo(box.created_at, now)}
      <div class="sub">${timeLeft(box, now)}</div>
    </td>
    <td class="act">${isPresent ? rowActions(box, nodes) : recoverLink(box)}</td>
  </tr>`;
}

export const sandboxRows = (rows: SandboxRows): Html =>
  html`<div class="boxes">
    ${selectionBar("sandboxes")}
    ${table(
      "Sandboxes",
      HEADS,
      rows.boxes.map((box) => row(box, rows)),
    )}
  </div>`;

/** Loads the element with that id again, from an address that has the measurements. */
export const loadMeasured = (id: string, path: string): Html =>
  html`<span
    hidden
    hx-get="${path}"
    hx-trigger="load"
    hx-select="#${id}"
    hx-target="#${id}"
    hx-swap="outerMorph"
  ></span>`;
