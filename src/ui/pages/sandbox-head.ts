/** The top of a sandbox's pages: its name, status, actions and tabs. */
import type { NodeFact, SandboxInfo } from "../../domain/index.ts";
import { statusMark, warningText } from "../frame/bits.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { shownStatus } from "../models/sandbox-failures.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { sandboxName, sandboxPath, sandboxSentence } from "../models/sandboxes.ts";
import { actionLink } from "../actions/action.ts";
import { SANDBOX_ACTIONS } from "../actions/sandboxes.ts";
import { SNAPSHOT_ACTIONS } from "../actions/snapshots.ts";
import type { Visitor } from "../frame/visitor.ts";

export interface SandboxHead {
  readonly box: SandboxInfo;
  readonly nodes: readonly NodeFact[];
  /** Absent if the visitor may work in it; otherwise the reason. */
  readonly denial: Html | undefined;
  readonly visitor: Visitor;
}

export const sandboxTitle = (box: SandboxInfo): string =>
  `${shownStatus(box).word}: ${sandboxName(box)}`;

const actions = ({ box, visitor }: SandboxHead): Html =>
  join(
    [SNAPSHOT_ACTIONS.take, ...Object.values(SANDBOX_ACTIONS)].map((action) =>
      actionLink<SandboxInfo>(action, box, visitor),
    ),
  );

/**
 * The style sheet shows the part that the address names, so a terminal outlasts a change of tabs.
 * Only the files have pages of their own.
 */
function tabs({ box, nodes, denial }: SandboxHead, showsFiles: boolean): Html {
  const path = sandboxPath(box.sandbox_id);
  const isOffered = (name: string) => findObstacle(name, box, nodes) === undefined;
  const tab = (name: string, text: string) =>
    isOffered(name) ? html`<a href="${showsFiles ? path : ""}#${name}">${text}</a>` : nothing;
  const files = html`<a href="${path}/files" ${showsFiles ? html`aria-current="page"` : nothing}
    >Files</a
  >`;
  return html`<nav class="tabs" aria-label="Parts of the sandbox">
    ${join([
      tab("summary", "Summary"),
      tab("shell", "Terminal"),
      tab("output", "Log"),
      tab("history", "History"),
      denial === undefined && isOffered("files") ? files : nothing,
    ])}
  </nav>`;
}

/** @param filesTitle the title of a page below the tab Files */
export function sandboxHead(model: SandboxHead, filesTitle?: string): Html {
  const { box } = model;
  const mark = shownStatus(box);
  return html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/sandboxes">Sandboxes</a></p>
        <h1>${sandboxName(box)} ${statusMark(mark)}</h1>
        <p class="lead">${sandboxSentence(box)}</p>
      </div>
      <div class="acts">${actions(model)}</div>
    </div>
    ${box.note === undefined ? nothing : html`<p class="attention">${box.note}</p>`}
    ${warningText(box)}${tabs(model, filesTitle !== undefined)}`;
}
