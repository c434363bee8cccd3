/** The table of the cluster's sandboxes. */
import type { NodeFact, SandboxInfo, SandboxPage, SandboxStats } from "../../domain/index.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { endText, groupBy } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { sandboxStatus } from "../frame/status.ts";
import {
  cpuText,
  endVerb,
  endsIn,
  listedStatus,
  memoryText,
  portLinks,
  sandboxName,
  sandboxPath,
  type Visit,
} from "../models/sandboxes.ts";
import { confirmLink, projectNote, selectBox, statusMark, timeAgo } from "./bits.ts";
import { andMore } from "./lists.ts";
import { labelLinks } from "./labels.ts";
import { type ComposeMember, readCompose } from "../models/labels.ts";
import { pagingByToken } from "../models/paging.ts";
import { count } from "../frame/format.ts";
import { selectionBar } from "./selection-bar.ts";
import { actionsHead, table } from "./tables.ts";

const MAX_PORTS = 3;

/** @param isShort for lists, where the addresses would be too wide */
export const portList = (box: SandboxInfo, visit: Visit, isShort = false): Html =>
  join(
    portLinks(box, visit)
      .slice(0, isShort ? MAX_PORTS : undefined)
      .map(({ port, text, href }) => {
        const shown = isShort ? port : text;
        return html`<span class="port">
          ${isShort ? nothing : port}
          ${href === undefined ? html`<span title="${text}">${shown}</span>` : html`<a href="${href}" title="${text}" rel="noreferrer">${shown}</a>`}
        </span>`;
      }),
  );

/** Such as `deleted in 12 min`. The page's script counts the time down. */
export const timeLeft = (box: SandboxInfo, now: number): Html =>
  // Each use moves the end by an idle timeout, so a countdown would be wrong.
  box.end_at === undefined || box.idle_end_at !== undefined
    ? html`${endVerb(box)} ${endsIn(box, now)}`
    : html`${endVerb(box)}
        <span data-until="${box.end_at}" title="${box.end_at}">${endsIn(box, now)}</span>`;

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
  /** Other pages may have further containers of a compose project. */
  readonly isPartial?: boolean;
}

const HEADS = [
  "Status",
  "Sandbox",
  "Template and node",
  "Ports",
  "Load and memory",
  "Started",
  actionsHead,
];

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
  const isOffered =
    action !== undefined &&
    box.unreachable !== true &&
    findObstacle(action, box, nodes) === undefined;
  return html`${isOffered ? confirmLink(sandboxPath(id, `/${action}`), text, "small") : recoverLink(box)}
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
  const isPresent = box.status !== "DELETED";
  const compose = readCompose(box);
  const subtitle = compose?.service === undefined ? box.name && id : `service ${compose.service}`;
  return html`<tr id="sandbox-${id}" ${compose && html`class="member"`}>
    <td class="why">${statusMark(sandboxStatus(listedStatus(box)))}${sandboxNote(box)}</td>
    <th scope="row">
      ${isPresent ? selectBox(id, sandboxName(box)) : nothing}<a
        class="row"
        href="${sandboxPath(id)}"
        title="${sandboxName(box)}"
        >${sandboxName(box)}</a
      >
      ${subtitle && html`<span class="sub">${subtitle}</span>`}${compose ? nothing : projectNote(box)}${labelLinks("sandboxes", box.labels, 3)}
    </th>
    <td>
      <div><a href="/ui/templates/${box.template_id}" title="${template}">${template}</a></div>
      <a class="sub" href="/ui/nodes/${box.node_id}">${box.node_id}</a>
      ${box.durable === true || box.checkpoint ? html`<div class="sub">durable</div>` : nothing}
    </td>
    <td>${portList(box, visit, true)}${andMore(Object.keys(box.ports).length, MAX_PORTS)}</td>
    <td class="sub">
      ${
        used === undefined
          ? nothing
          : html`<div>${cpuText(used)}</div>
              <div>${memoryText(used)}</div>`
      }
    </td>
    <td>
      ${timeAgo(box.created_at, now)}
      <div class="sub">${timeLeft(box, now)}</div>
    </td>
    <td class="act">${isPresent ? rowActions(box, nodes) : nothing}</td>
  </tr>`;
}

function composeHead(
  { project, href }: ComposeMember,
  boxes: readonly SandboxInfo[],
  isPartial = false,
): Html {
  const owner = boxes[0]?.project;
  return html`<tr class="group">
    <td colspan="${HEADS.length}">
      Compose project <a href="${href}" title="Show all its containers">${project}</a>
      <span class="sub"
        >${count(boxes.length, "container")}${isPartial ? " on this page" : ""}${owner && `, project ${owner}`}</span
      >
    </td>
  </tr>`;
}

/** The containers of a compose project stand together, at the place of the newest one. */
function sandboxTable(rows: SandboxRows): Html {
  const groups = groupBy(rows.boxes, (box) => readCompose(box)?.href ?? box);
  const lines = [...groups.values()].flatMap((boxes) => {
    const compose = boxes[0] && readCompose(boxes[0]);
    const members = boxes.map((box) => row(box, rows));
    return compose === undefined
      ? members
      : [composeHead(compose, boxes, rows.isPartial), ...members];
  });
  return table("Sandboxes", HEADS, lines);
}

export const sandboxRows = (rows: SandboxRows): Html =>
  html`<div class="boxes">${selectionBar("sandboxes")}${sandboxTable(rows)}</div>`;

export const NEWEST_PATH = "/ui/newest-sandboxes";

/** The overview's part. It also polls, because the measurements change without an event. */
export function newestSandboxes(
  page: SandboxPage,
  rows: Omit<SandboxRows, "boxes">,
  needsMeasuring: boolean,
): Html {
  const isPartial = page.next_token !== undefined;
  const { summary } = pagingByToken(page, NEWEST_PATH);
  return html`<section
    id="newest-sandboxes"
    class="boxes"
    hx-get="${NEWEST_PATH}"
    hx-trigger="sandboxes-changed from:body, every 10s"
    hx-select="#newest-sandboxes"
    hx-target="#newest-sandboxes"
    hx-swap="outerMorph"
  >
    <h2>Newest sandboxes</h2>
    ${silentNodes(page)}
    ${page.items.length === 0 ? html`<p class="dim">There are no sandboxes. <a href="/ui/run">Start one</a></p>` : sandboxTable({ ...rows, boxes: page.items, isPartial })}
    ${isPartial ? html`<p class="sub more">${summary}. <a href="/ui/sandboxes">All sandboxes</a></p>` : nothing}
    ${needsMeasuring ? loadMeasured("newest-sandboxes", NEWEST_PATH) : nothing}
  </section>`;
}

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
