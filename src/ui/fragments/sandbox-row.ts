/** One sandbox in a list. */
import { type SandboxInfo, type SandboxStats, mayWorkIn } from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { SANDBOX_ACTIONS } from "../actions/sandboxes.ts";
import type { Visitor } from "../frame/visitor.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { IconName } from "../frame/icons.ts";
import { readCompose } from "../models/labels.ts";
import type { Names } from "../models/names.ts";
import { findFailure, shortEndText, shownStatus } from "../models/sandbox-failures.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import {
  cpuText,
  endVerb,
  endsIn,
  memoryText,
  portLinks,
  sandboxName,
  sandboxPath,
  type Visit,
} from "../models/sandboxes.ts";
import { statusMark, timeAgo } from "../frame/bits.ts";
import {
  type Notes,
  failureNote,
  forkNote,
  iconLabel,
  labelNotes,
  linkCell,
  nameCell,
  notesCell,
  ownerNote,
} from "./cells.ts";
import { actionsHead } from "./tables.ts";

/** What the rows of one list share. */
export interface RowContext {
  readonly names: Names;
  /** Measurements by id; empty at first. */
  readonly use: ReadonlyMap<string, SandboxStats>;
  readonly visit: Visit;
  readonly visitor: Visitor;
}

export const SANDBOX_HEADS = [
  "Status",
  "Sandbox",
  "Template",
  "Node",
  "Notes",
  "Ports",
  "Load",
  "Memory",
  "Started",
  actionsHead,
];

/** Such as `deleted in 12 min`. The page's script counts the time down. */
export const timeLeft = (box: SandboxInfo, now: number): Html =>
  // Each use moves the end by an idle timeout, so a countdown would be wrong.
  box.end_at === undefined || box.idle_end_at !== undefined
    ? html`${endVerb(box)} ${endsIn(box, now)}`
    : html`${endVerb(box)}
        <span data-until="${box.end_at}" title="${box.end_at}">${endsIn(box, now)}</span>`;

function listNotes(box: SandboxInfo, { names, visitor: { now } }: RowContext): Notes {
  const { end, note, warning, forked_from: origin } = box;
  const failure = findFailure(box);
  const service = readCompose(box)?.service;
  const verb = endVerb(box);
  return [
    failure === undefined ? end && shortEndText(end) : failureNote(failure),
    end === undefined ? failureNote(note) : undefined,
    origin && forkNote(sandboxPath(origin), names.sandbox(origin)),
    warning && { text: `warning: ${warning}`, tone: "warn" },
    verb && { text: `${verb} ${endsIn(box, now)}`, content: timeLeft(box, now) },
    ownerNote(box),
    service && `service ${service}`,
    box.durable === true || box.checkpoint ? "durable" : undefined,
    ...labelNotes("sandboxes", box.labels),
  ];
}

function portCell(box: SandboxInfo, visit: Visit): Html {
  const [first, ...more] = portLinks(box, visit);
  if (first === undefined) return html`<td></td>`;
  const { port, text, href } = first;
  const shown =
    href === undefined
      ? html`<span title="${text}">${port}</span>`
      : html`<a href="${href}" title="${text}" rel="noreferrer">${port}</a>`;
  const others = more.map((link) => link.port).join(", ");
  const count = others && html` <span class="sub" title="${others}">+${more.length}</span>`;
  return html`<td>${shown}${count}</td>`;
}

/** Shows the `3 %` of `3 % of 2 CPUs`. The tooltip and screen readers have the rest. */
function useCell(text: string): Html {
  const [used = "", total] = text.split(" of ");
  const rest = total && html`<span class="vh"> of ${total}</span>`;
  return html`<td class="sub" title="${text}">${used}${rest}</td>`;
}

const { pause, resume, start, recover, remove } = SANDBOX_ACTIONS;

/** Of the first four actions, a sandbox's state allows one. */
const ROW_ACTIONS = [
  [pause, "pause"],
  [resume, "play"],
  [start, "play"],
  [recover, "play"],
  [remove, "delete"],
] as const;

function actions(box: SandboxInfo, { visitor }: RowContext): Html {
  const path = sandboxPath(box.sandbox_id);
  const tab = (id: string, name: IconName, text: string) =>
    html`<a class="btn small" href="${path}#${id}">${iconLabel(name, text)}</a>`;
  const isOpen =
    visitor.may("GET /v1/sandboxes/{id}/log") &&
    mayWorkIn(visitor.caller, box) &&
    box.unreachable !== true;
  const hasTerminal =
    isOpen && findObstacle("shell", box, visitor.services.nodes.list()) === undefined;
  return join([
    hasTerminal ? tab("shell", "terminal", "Terminal") : nothing,
    isOpen ? tab("output", "log", "Log") : nothing,
    ...ROW_ACTIONS.map(([action, icon]) =>
      actionLink<SandboxInfo>(action, box, visitor, {
        text: iconLabel(icon, action.label),
        look: action === remove ? "danger small" : "small",
      }),
    ),
  ]);
}

/** @param isInGroup it stands below the heading of its compose project */
export function sandboxRow(box: SandboxInfo, context: RowContext, isInGroup = false): Html {
  const { names, use, visit, visitor } = context;
  const { sandbox_id: id, template_id, node_id } = box;
  const used = use.get(id);
  const selectionId = box.status === "DELETED" ? undefined : id;
  const cells = [
    html`<td>${statusMark(shownStatus(box))}</td>`,
    nameCell({ href: sandboxPath(id), name: sandboxName(box), id, selectionId }),
    linkCell(`/ui/templates/${template_id}`, names.template(template_id)),
    linkCell(`/ui/nodes/${node_id}`, node_id),
    notesCell(listNotes(box, context)),
    portCell(box, visit),
    useCell(used === undefined ? "" : cpuText(used)),
    useCell(used === undefined ? "" : memoryText(used)),
    html`<td>${timeAgo(box.created_at, visitor.now)}</td>`,
    html`<td class="act">${actions(box, context)}</td>`,
  ];
  return html`<tr id="sandbox-${id}" ${isInGroup ? html`class="member"` : nothing}>
    ${join(cells)}
  </tr>`;
}
