/** Graphs of the last hour or day. The page's script draws them; their numbers are plain text. */
import { HISTORY_RANGES, type History, type HistoryRange } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { graphsPath, toGraphs, type Graph, type GraphSubject } from "../models/graphs.ts";

const loads = (path: string): Html =>
  html`hx-get="${path}" hx-select="#graphs" hx-target="#graphs" hx-swap="outerHTML ignoreTitle:true"`;

/** Loads the graphs after the page, because they need all nodes. Add the extra `graphScript`. */
export function graphsPlaceholder(subject: GraphSubject): Html {
  const path = graphsPath(subject, "hour");
  return html`<div id="graphs-part" hx-morph-skip>
    <section id="graphs" class="unloaded" ${loads(path)} hx-trigger="load">
      <a href="${path}">Show the use of the last hour</a>
    </section>
  </div>`;
}

const figure = ({ title, value, peak, plot }: Graph): Html =>
  html`<figure class="card graph">
    <figcaption>
      <span class="tile-n">${title}</span><b>${value}</b><span class="sub">${peak}</span>
    </figcaption>
    <div class="plot" aria-hidden="true" data-plot="${JSON.stringify(plot)}"></div>
  </figure>`;

function rangeLink(subject: GraphSubject, range: HistoryRange, isCurrent: boolean): Html {
  const path = graphsPath(subject, range);
  return html`<a
    class="btn small"
    id="range-${range}"
    href="${path}"
    ${loads(path)}
    ${isCurrent ? html`aria-current="true"` : nothing}
    >Last ${range}</a
  >`;
}

/** Id: `graphs`. */
export function graphs(subject: GraphSubject, range: HistoryRange, history: History): Html {
  const silent = history.unanswered.map(({ node_id }) => node_id);
  return html`<section id="graphs" ${loads(graphsPath(subject, range))} hx-trigger="every 30s">
    <div class="log-head">
      <h2>Use in the last ${range}</h2>
      <span class="acts"
        >${join(HISTORY_RANGES.map((other) => rangeLink(subject, other, other === range)))}</span
      >
    </div>
    <div class="graphs">${join(toGraphs(history, subject).map(figure))}</div>
    ${silent.length === 0 ? nothing : html`<p class="sub">Without ${silent.join(", ")}: no response.</p>`}
  </section>`;
}
