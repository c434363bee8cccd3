/** Table of templates by nodes. Every cell shows its state as text and symbol. */
import type { TemplateCompatRow, TemplateNodeCompat } from "../../domain/index.ts";
import { cellReason, compatPath, matrixColumns, MEANINGS } from "../models/compat.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon } from "../frame/icons.ts";
import { status } from "../frame/status.ts";
import { templateName } from "../models/templates.ts";
import { statusMark } from "../frame/bits.ts";

/** Up to this many columns, cells contain words. Otherwise they contain first letters. */
const WORDY = 6;

/** Cells without a problem have no link, because the row's heading leads to the details. */
function cell(
  row: TemplateCompatRow,
  compat: TemplateNodeCompat | undefined,
  short: boolean,
): Html {
  if (compat === undefined) return html`<td><span class="vh">not wanted here</span></td>`;
  const { word, tone, shape } = status(compat.compat_status);
  const text = short && compat.compat_status !== "OK" ? word.charAt(0) : word;
  if (compat.compat_status === "OK") return html`<td class="${tone}">${icon(shape)}${text}</td>`;
  const href = `${compatPath(row.template_id)}#node-${compat.node_id}`;
  return html`<td class="${tone}">
    <a href="${href}" aria-label="${word}" title="${cellReason(compat)}">${icon(shape)}${text}</a>
  </td>`;
}

function head(node: string, rows: readonly TemplateCompatRow[]): Html {
  const isDown = rows.some((row) =>
    row.nodes.some(({ node_id, healthy }) => node_id === node && !healthy),
  );
  return html`<th scope="col">
    <a href="/ui/nodes/${node}">${node}</a
    >${isDown ? html` <span class="bad">down</span>` : nothing}
  </th>`;
}

/** Id: `heat-map`. */
export function heatMap(rows: readonly TemplateCompatRow[]): Html {
  const nodes = matrixColumns(rows);
  const short = nodes.length > WORDY;
  return html`<div id="heat-map" class="tbl" role="region" aria-label="Compat matrix" tabindex="0">
    <table class="heat ${short ? "short" : ""}">
      <caption class="vh">
        Templates by nodes: does each replica fit what its node would boot now
      </caption>
      <thead>
        <tr>
          <th scope="col">Template</th>
          <th scope="col">Overall</th>
          ${join(nodes.map((node) => head(node, rows)))}
        </tr>
      </thead>
      <tbody>
        ${join(rows.map((row) => line(row, nodes, short)))}
      </tbody>
    </table>
  </div>`;
}

function line(row: TemplateCompatRow, nodes: readonly string[], short: boolean): Html {
  const cells = new Map(row.nodes.map((node) => [node.node_id, node]));
  return html`<tr id="compat-${row.template_id}">
    <th scope="row">
      <a class="row" href="${compatPath(row.template_id)}">${templateName(row)}</a>
      ${row.kind === "snapshot" ? html`<span class="sub">snapshot</span>` : nothing}
    </th>
    <td>${statusMark(status(row.overall))}</td>
    ${join(nodes.map((node) => cell(row, cells.get(node), short)))}
  </tr>`;
}

/** Explains the states. Id: `compat-legend`. */
export const compatLegend = (): Html =>
  html`<section id="compat-legend" class="card">
    <h2>What the words mean</h2>
    <dl class="facts">
      ${join(
        Object.entries(MEANINGS).map(
          ([name, meaning]) =>
            html`<div id="means-${name}">
              <dt>${statusMark(status(name))}</dt>
              <dd>${meaning}</dd>
            </div>`,
        ),
      )}
      <div>
        <dt>(blank)</dt>
        <dd>The template is not for this node: another instance type, or out of its scope.</dd>
      </div>
    </dl>
  </section>`;
