/** Small parts that every page uses. None of them has an id. */
import { html, join, nothing, type Html } from "./html.ts";
import { icon } from "./icons.ts";
import { absoluteTime, parseTime, relativeTime } from "./format.ts";
import type { Status } from "./status.ts";

/** Shows a state as word, shape and colour. */
export const statusMark = (state: Status): Html =>
  html`<span class="st ${state.tone}">${icon(state.shape)}${state.word}</span>`;

/** Marks templates and snapshots that are protected from deletion. */
export const protectedMark = (of: { readonly protected: boolean }): Html =>
  of.protected
    ? html`<span class="st idle" title="Protected from deletion">${icon("lock")}Protected</span>`
    : nothing;

/** Shows an exact and a relative time. */
export function timeAgo(text: string, now: number): Html {
  const at = parseTime(text);
  if (at === undefined) return html`<span class="dim">–</span>`;
  const iso = new Date(at).toISOString();
  return html`<time datetime="${iso}" title="${absoluteTime(at)}">${relativeTime(now, at)}</time>`;
}

/** Shows text that can be copied: selectable without script, with a button otherwise. */
export const copyable = (text: string, shown = text): Html =>
  html`<span class="cp"
    ><code title="${text}">${shown}</code
    ><button type="button" data-copy="${text}" aria-label="Copy ${shown}" hidden>
      ${icon("copy")}
    </button></span
  >`;

/** Shows text in which commands are written in backticks. */
export const prose = (text: string): Html =>
  join(
    text.split("`").map((part, at) => (at % 2 === 1 ? html`<code>${part}</code>` : html`${part}`)),
  );

/** Shows the CLI command for an action. */
export const commandBox = (command: string, label = "Same as"): Html =>
  html`<div class="cmd">
    <span class="cmd-l">${label}</span><code>${command}</code
    ><button type="button" data-copy="${command}" aria-label="Copy command" hidden>
      ${icon("copy")}
    </button>
  </div>`;

/** The instance type, or undefined for `cubebox`, a micro-VM, which is the usual one. */
export const unusualType = (type: string): string | undefined =>
  type === "cubebox" ? undefined : type;

/** Shows names with values. Undefined values are left out. */
export const facts = (rows: readonly (readonly [string, Html | string | undefined])[]): Html =>
  html`<dl class="facts">
    ${join(
      rows
        .filter(([, value]) => value !== undefined && value !== "")
        .map(
          ([name, value]) =>
            html`<div>
              <dt>${name}</dt>
              <dd>${value}</dd>
            </div>`,
        ),
    )}
  </dl>`;

/** Explains an empty list: what it would contain, why it is empty, and the next step. */
export const emptyState = (title: string, why: string, next: Html = nothing): Html =>
  html`<div class="empty">
    <p class="empty-t">${title}</p>
    <p>${why}</p>
    ${next}
  </div>`;

/** Links to a confirmation page, which opens in a dialog if scripts run. */
export const confirmLink = (href: string, text: Html | string, kind = ""): Html =>
  html`<a
    class="btn ${kind}"
    href="${href}"
    hx-get="${href}"
    hx-select="#confirm"
    hx-target="#dialog"
    hx-swap="innerHTML ignoreTitle:true"
    >${text}</a
  >`;

/** Shows a name with a value and details, as a link. */
export const tile = (
  href: string,
  name: string,
  value: Html | string,
  detail: Html | string,
): Html =>
  html`<a class="tile" href="${href}"
    ><span class="tile-n">${name}</span><span class="tile-v">${value}</span
    ><span class="tile-d">${detail}</span></a
  >`;

/** A problem that leaves a template or job usable. */
export const warningText = ({ warning = "" }: { readonly warning?: string | undefined }): Html =>
  warning === "" ? nothing : html`<p class="attention">Warning: ${warning}</p>`;

/** Tells a project that it cannot change the page's object. */
export const sharedNote = (noun: string): Html =>
  html`<p class="lead">
    This ${noun} is shared with your project, which may use it but not change it.
  </p>`;

/** Names the project in a row of a list, where names of several projects may be equal. */
export const projectNote = ({ project }: { readonly project?: string | undefined }): Html =>
  project === undefined ? nothing : html`<span class="sub">project ${project}</span>`;

export interface Crumb {
  readonly href: string;
  readonly text: string;
}

/** The top of a page: its title, a sentence, and its actions. */
export const pageHead = (head: {
  readonly title: Html | string;
  readonly lead: Html | string;
  readonly crumb?: Crumb;
  readonly actions?: Html;
}): Html =>
  html`<div class="head">
    <div>
      ${head.crumb && html`<p class="crumb"><a href="${head.crumb.href}">${head.crumb.text}</a></p>`}
      <h1>${head.title}</h1>
      <p class="lead">${head.lead}</p>
    </div>
    ${head.actions && html`<div class="acts">${head.actions}</div>`}
  </div>`;

/** Shows how much of something is used. */
export const useMeter = (label: string, used: number, total: number): Html =>
  html`<meter
    min="0"
    max="100"
    high="85"
    value="${total > 0 ? Math.min(100, Math.round((100 * used) / total)) : 100}"
    aria-label="${label}"
  ></meter>`;

/** Names the nodes that a list lacks. */
export const missingNodes = (
  unanswered: readonly { readonly node_id: string; readonly reason: string }[] = [],
): Html =>
  join(
    unanswered.map(
      ({ node_id, reason }) => html`<p class="err">No response from ${node_id}: ${reason}.</p>`,
    ),
  );

/** Selects a row for the actions of `selectionBar`. Hidden on pages without one. */
export const selectBox = (id: string, name: string): Html =>
  html`<input
    type="checkbox"
    class="select"
    form="selection"
    name="id"
    value="${id}"
    aria-label="Select ${name}"
  />`;
