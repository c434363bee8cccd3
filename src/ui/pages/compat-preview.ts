/** Form that previews what an upgrade would make stale, with the result. */
import type { CompatPreview } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { compatPath, previewNotes, previewSentence } from "../models/compat.ts";
import { commandBox, statusMark } from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import { templateName } from "../models/templates.ts";

export const UPGRADE_FIELDS = ["guest_image", "agent", "kernel", "extra"] as const;
export type UpgradeForm = Readonly<Record<(typeof UPGRADE_FIELDS)[number], string>>;

export interface UpgradeView {
  readonly form: UpgradeForm;
  /** This node's current versions, as an example. */
  readonly now: UpgradeForm;
  readonly preview?: CompatPreview;
  readonly problem?: string;
}

export const LABELS: UpgradeForm = {
  guest_image: "Guest image",
  agent: "Agent",
  kernel: "Kernel",
  extra: "Other versions of the driver",
};
const LISTED = 200;

/** Id: `upgrade`. The request changes nothing. */
export const upgradeSection = (view: UpgradeView): Html =>
  html`<section id="upgrade" class="card">
    <h2>What would an upgrade break?</h2>
    <form class="form" method="get" action="/ui/compat/preview">
      ${view.problem === undefined ? nothing : html`<p class="err" role="alert">${view.problem}</p>`}
      <div class="grid">${join(UPGRADE_FIELDS.map((name) => field(name, view)))}</div>
      <div class="acts"><button type="submit" class="btn primary">Preview</button></div>
    </form>
    ${view.preview === undefined ? nothing : previewResult(view.preview, view.form)}
  </section>`;

function field(name: keyof UpgradeForm, { form, now }: UpgradeView): Html {
  const hint =
    name === "extra"
      ? `NAME=VERSION, separated by commas. This node: ${now.extra || "none"}`
      : `Unchanged if blank. This node: ${now[name] || "unknown"}`;
  return html`<div class="field">
    <label for="u-${name}">${LABELS[name]}</label>
    <input
      type="text"
      id="u-${name}"
      name="${name}"
      value="${form[name]}"
      aria-describedby="uh-${name}"
      autocomplete="off"
      spellcheck="false"
    />
    <p class="hint" id="uh-${name}">${hint}</p>
  </div>`;
}

function previewResult(preview: CompatPreview, form: UpgradeForm): Html {
  const { templates } = preview;
  const notes = previewNotes(preview);
  return html`<div role="status" class="calm">
      <p><b>${previewSentence(preview)}</b></p>
      ${join(notes.map((note) => html`<p class="sub">${note}</p>`))}
    </div>
    ${templates.length === 0 ? nothing : staleTable(preview)}
    ${commandBox(commandLines.upgrade(form))}`;
}

function staleTable({ templates }: CompatPreview): Html {
  const rows = templates.slice(0, LISTED).map(
    (template) =>
      html`<tr id="stale-${template.template_id}">
        <th scope="row">
          <a href="${compatPath(template.template_id)}">${templateName(template)}</a>
        </th>
        <td>
          ${statusMark(template.is_unusable ? { ...status("FAILED"), word: "Unusable" } : status("STALE"))}
        </td>
        <td class="wide">${template.nodes.join(", ")}</td>
      </tr>`,
  );
  return html`${table("Replicas that would become stale", ["Template", "Would be", "Stale on"], rows)}
  ${templates.length > LISTED ? html`<p>And ${templates.length - LISTED} more.</p>` : nothing}`;
}

export const upgradePage = (view: UpgradeView): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/compat">Compat</a></p>
        <h1>Preview of an upgrade</h1>
        <p class="lead">
          Nothing is changed: the current replicas are compared with these versions.
        </p>
      </div>
    </div>
    ${upgradeSection(view)}`;
