/** Compat of the whole cluster: totals, the heat map, and actions. */
import { actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { COMPAT_ACTIONS } from "../actions/compat.ts";
import { paged } from "../fragments/lists.ts";
import { COMPAT_STATUSES } from "../../domain/index.ts";
import type {
  CompatStatus,
  NodeFact,
  ResnapshotView,
  TemplateCompatMatrix,
} from "../../domain/index.ts";
import { compatPath, compatSentence, resnapshotSentence, staleText } from "../models/compat.ts";
import { roughDuration } from "../frame/format.ts";
import { emptyState, facts, timeAgo, tile } from "../frame/bits.ts";
import { compatLegend, heatMap } from "../fragments/heat-map.ts";
import { html, join, type Html } from "../frame/html.ts";
import { status } from "../frame/status.ts";
import { upgradeSection, type UpgradeView } from "./compat-preview.ts";
import { pagingByToken } from "../models/paging.ts";

export interface CompatView {
  readonly matrix: TemplateCompatMatrix;
  readonly resnapshot: ResnapshotView;
  readonly nodes: readonly NodeFact[];
  readonly upgrade: UpgradeView;
  /** Shows only rows with this overall status. */
  readonly status: CompatStatus | undefined;
  /** Address of the page with its query. */
  readonly path: string;
  readonly visitor: Visitor;
}

export const compatPage = (view: CompatView): Html =>
  html`<div class="head">
      <div>
        <h1>Compat</h1>
        <p class="lead">${compatSentence(view.matrix.summary)}</p>
      </div>
      <div class="acts">${actionLink(COMPAT_ACTIONS.rescan, undefined, view.visitor)}</div>
    </div>
    ${sums(view.matrix.summary)}
    <section>
      <h2>Templates by nodes</h2>
      ${choices(view.status)}${map(view)}
    </section>
    ${rolling(view)}
    <section class="split">${compatLegend()}${upgradeSection(view.upgrade)}</section>`;

function sums(summary: TemplateCompatMatrix["summary"]): Html {
  const of = (state: CompatStatus, value: number, detail: string): Html =>
    tile(`/ui/compat?status=${state}`, status(state).word, String(value), detail);
  const { stale_replicas, affected_nodes } = summary;
  return html`<div class="tiles">
    ${of("STALE", stale_replicas, `replicas of ${staleText(summary)}`)}
    ${tile("/ui/nodes", "Affected nodes", String(affected_nodes), "with a stale replica")}
    ${of("UNKNOWN", summary.unknown_replicas, "replicas with unknown versions")}
    ${of("MISSING", summary.missing_replicas, "replicas that a node should have")}
  </div>`;
}

/** Plain links, so that the filter works without script and is part of the address. */
function choices(chosen: CompatStatus | undefined): Html {
  const link = (href: string, word: string, isChosen: boolean): Html =>
    isChosen
      ? html`<a class="btn small primary" href="${href}" aria-current="true">${word}</a>`
      : html`<a class="btn small" href="${href}">${word}</a>`;
  return html`<div class="filter">
    ${link("/ui/compat", "All", chosen === undefined)}
    ${join(
      COMPAT_STATUSES.map((state) =>
        link(`/ui/compat?status=${state}`, status(state).word, state === chosen),
      ),
    )}
  </div>`;
}

function map({ matrix, status: chosen, path }: CompatView): Html {
  if (matrix.templates.length === 0) {
    return chosen === undefined
      ? emptyState(
          "No templates yet",
          "This page shows whether replicas match the versions on their nodes.",
        )
      : emptyState(
          "None",
          `No template is ${status(chosen).word.toLowerCase()} overall.`,
          html`<p><a href="/ui/compat">Show all</a></p>`,
        );
  }
  return paged(
    pagingByToken({ items: matrix.templates, next_token: matrix.next_token }, path),
    heatMap(matrix.templates),
  );
}

/** Progress of the automatic replacement of stale replicas. Id: `resnapshot`. */
function rolling({ resnapshot, nodes, visitor }: CompatView): Html {
  const { current, failure, next, done, failed } = resnapshot;
  const turn = current ?? failure;
  const pauses = nodes.flatMap(({ node_id, resnapshot_interval_ms: ms }) =>
    ms === undefined ? [] : [`${node_id} every ${roughDuration(ms)}`],
  );
  const where = turn ?? next;
  const job = turn?.job_id;
  return html`<section id="resnapshot" class="card">
    <div class="head">
      <div>
        <h2>Stale replicas made again by themselves</h2>
        <p>${resnapshotSentence(resnapshot)}</p>
      </div>
      <div class="acts">${actionLink(COMPAT_ACTIONS.resume, undefined, visitor)}</div>
    </div>
    ${facts([
      [
        failure !== undefined ? "Failed" : current !== undefined ? "Now" : "Next",
        where === undefined
          ? undefined
          : html`<a href="${compatPath(where.template_id)}">${where.template_id}</a> on
              <a href="/ui/nodes/${where.node_id}">${where.node_id}</a>`,
      ],
      ["Job", job === undefined ? undefined : html`<a href="/ui/jobs/${job}">${job}</a>`],
      [
        "Error",
        failure === undefined ? undefined : html`<span class="err">${failure.error}</span>`,
      ],
      [
        "Since",
        turn === undefined
          ? undefined
          : timeAgo(failure?.failed_at ?? turn.started_at, visitor.now),
      ],
      ["So far", done + failed === 0 ? undefined : `${done} made again, ${failed} failed`],
      ["Switched on", pauses.join(", ") || undefined],
    ])}
  </section>`;
}
