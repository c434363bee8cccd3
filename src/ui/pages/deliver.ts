/** Form fields that choose the nodes for a snapshot. */
import { statusMark } from "../frame/bits.ts";
import { html, join, type Html } from "../frame/html.ts";
import type { NodeChoice } from "../models/redo.ts";
import { TO_ALL, toField } from "../models/snapshots.ts";

const tick = (name: string, label: Html | string, isOpen: boolean): Html =>
  html`<div class="pick">
    <input
      type="checkbox"
      name="${name}"
      id="${name}"
      value="on"
      ${isOpen ? "" : html` disabled`}
    />
    <label for="${name}">${label}</label>
  </div>`;

export const deliverFields = (choices: readonly NodeChoice[]): Html =>
  html`<fieldset>
    <legend>To</legend>
    ${tick(TO_ALL, "All compatible nodes", true)}
    ${join(
      choices.map(({ nodeId, state, isOpen }) =>
        tick(toField(nodeId), html`${nodeId} ${statusMark(state)}`, isOpen),
      ),
    )}
  </fieldset>`;
