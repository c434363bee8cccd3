import { count } from "../frame/format.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { type Labels, internalLabels, labelPath, userLabels } from "../models/labels.ts";

const MAX_LABELS = 50;

/** Shows a user's labels, each with a link to all templates or sandboxes that have it. */
export function labelLinks(list: "templates" | "sandboxes", labels: Labels): Html {
  const all = Object.entries(userLabels(labels));
  if (all.length === 0) return nothing;
  const more = all.length - MAX_LABELS;
  return html`<span class="labels"
    >${join(
      all
        .slice(0, MAX_LABELS)
        .map(([key, value]) => html`<a href="${labelPath(list, key, value)}">${key}=${value}</a>`),
    )}${more > 0 ? html`<span class="sub">+${more}</span>` : nothing}</span
  >`;
}

const labelLines = (labels: Labels): Html =>
  html`<ul class="label-lines">
    ${join(
      Object.entries(labels).map(
        ([key, value]) =>
          html`<li>
            <a href="${labelPath("sandboxes", key, value)}">${key}</a> <code>${value}</code>
          </li>`,
      ),
    )}
  </ul>`;

/** Shows all labels of a sandbox, one in a line. The internal ones are folded away. */
export function sandboxLabels(labels: Labels): Html {
  if (Object.keys(labels).length === 0) return nothing;
  const internal = internalLabels(labels);
  const number = Object.keys(internal).length;
  return html`<h2>Labels</h2>
    ${labelLines(userLabels(labels))}
    ${
      number === 0
        ? nothing
        : html`<details id="internal-labels">
            <summary>${count(number, "internal label")}</summary>
            ${labelLines(internal)}
          </details>`
    }`;
}
