/** The actions for the ticked rows of a list. A page has one such bar. */
import { isAllowed, selectionPath } from "../actions/action.ts";
import { ACTIONS } from "../actions/all.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { Section } from "../frame/navigation.ts";
import type { Visitor } from "../frame/visitor.ts";

export function selectionBar(list: Section, visitor: Visitor): Html {
  const buttons = ACTIONS.filter(
    (action) => action.on.section === list && action.selection && isAllowed(action, visitor),
  ).map(
    (action) =>
      html`<button
        class="btn small ${action.tone === "danger" && "danger"}"
        formaction="/ui${selectionPath(action)}"
      >
        ${action.label}<span class="vh"> selected</span>
      </button>`,
  );
  if (buttons.length === 0) return nothing;
  return html`<form id="selection" method="get" action="/ui/${list}" hx-morph-skip>
    <label class="pick" hidden><input type="checkbox" id="select-all" />Select all</label>
    ${join(buttons)}<span class="sub" id="selected" role="status"></span>
  </form>`;
}
