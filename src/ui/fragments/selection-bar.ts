/** The actions for the selected rows of a list. A page has one such bar. */
import { html, join, type Html } from "../frame/html.ts";
import { SELECTION_ACTIONS, type ListName } from "../models/selection.ts";

export function selectionBar(list: ListName): Html {
  const actions = SELECTION_ACTIONS.filter((action) => action.list === list);
  const buttons = actions.map(
    ({ name, verb, path }) =>
      html`<button class="btn small ${name === "delete" ? "danger" : ""}" formaction="/ui${path}">
        ${verb}<span class="vh"> selected</span>
      </button>`,
  );
  return html`<form
    id="selection"
    method="get"
    action="/ui/${list}"
    data-role="${actions[0]?.role}"
    hx-morph-skip
  >
    <label class="pick" hidden><input type="checkbox" id="select-all" />Select all</label>
    ${join(buttons)}<span class="sub" id="selected" role="status"></span>
  </form>`;
}
