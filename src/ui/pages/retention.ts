/**
 * Shows the retention rule in force, the nodes that limit it, and the templates that it would
 * delete.
 */
import type { NodeFact, RetentionPolicy, RetentionReport } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { commandBox, confirmLink, emptyState, statusMark, timeAgo } from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import {
  duesText,
  fateText,
  nodeRules,
  reasonText,
  ruleText,
  type RetentionForm,
} from "../models/retention.ts";
import { status } from "../frame/status.ts";
import type { Names } from "../models/names.ts";

export interface RetentionModel {
  readonly names: Names;
  readonly nodes: readonly Pick<NodeFact, "node_id" | "retention">[];
  /** Rule in force, without the visitor's own numbers. */
  readonly inForce: RetentionPolicy;
  /** Result of the dry run. */
  readonly report: RetentionReport;
  readonly form: RetentionForm;
  /** True if the visitor tries other numbers. */
  readonly isTried: boolean;
  readonly now: number;
}

const isOff = ({ keep_last, unused_ttl_ms }: RetentionPolicy) =>
  keep_last === 0 && unused_ttl_ms === 0;

const ruleTable = ({ nodes, inForce }: RetentionModel): Html =>
  table(
    "Configuration of the nodes",
    ["Node", "Keep last", "Unused for", "Effect on the rule"],
    nodeRules(nodes, inForce).map(
      (rule) =>
        html`<tr>
          <th scope="row"><a href="/ui/nodes/${rule.nodeId}">${rule.nodeId}</a></th>
          <td class="num">${rule.keepLast}</td>
          <td class="num">${rule.unusedTtl}</td>
          <td class="wide">
            ${rule.holdsBack ? html`<span class="warn">${rule.note}</span>` : rule.note || "–"}
          </td>
        </tr>`,
    ),
  );

const MAX_ITEMS = 250;

/** Returns all items, or the first of many. Those that would be deleted then come first. */
const listedItems = ({ items: all }: RetentionReport): RetentionReport["items"] =>
  all.length <= MAX_ITEMS
    ? all
    : [
        ...all.filter(({ kept_by }) => kept_by === ""),
        ...all.filter(({ kept_by }) => kept_by !== ""),
      ].slice(0, MAX_ITEMS);

const items = ({ report, names, now }: RetentionModel): Html =>
  table(
    "Templates that the rule applies to",
    ["Template", "Action", "Why", "Line", "Status", "Made", "Last used"],
    listedItems(report).map(
      (retentionItem) =>
        html`<tr>
          <th scope="row">
            <a
              href="/ui/templates/${retentionItem.template_id}"
              title="${retentionItem.template_id}"
              >${names.template(retentionItem.template_id)}</a
            >
          </th>
          <td>
            ${retentionItem.kept_by === "" ? html`<b>${fateText(retentionItem)}</b>` : fateText(retentionItem)}
          </td>
          <td>${reasonText(retentionItem, now)}</td>
          <td>${retentionItem.line || "–"}</td>
          <td>${statusMark(status(retentionItem.status))}</td>
          <td class="num">${timeAgo(retentionItem.created_at, now)}</td>
          <td class="num">${timeAgo(retentionItem.last_used_at, now)}</td>
        </tr>`,
    ),
  );

const numberField = (name: string, label: string, value: string, max: number): Html =>
  html`<span class="pair"
    ><label for="r-${name}">${label}</label
    ><input id="r-${name}" name="${name}" type="number" min="0" max="${max}" value="${value}"
  /></span>`;

const tryForm = ({ form, isTried }: RetentionModel): Html =>
  html`<form class="filter" method="get" action="/ui/storage/retention">
    ${numberField("keep_last", "Keep last", form.keepLast, 1_000)}
    ${numberField("unused_days", "Unused for days", form.unusedDays, 36_500)}
    <button type="submit" class="btn">Try</button>${
      isTried ? html`<a href="/ui/storage/retention">Clear</a>` : nothing
    }
  </form>`;

const dryRun = (model: RetentionModel): Html => {
  const { report, form, isTried } = model;
  const query = new URLSearchParams({
    ...(form.keepLast === "" ? {} : { keep_last: form.keepLast }),
    ...(form.unusedDays === "" ? {} : { unused_days: form.unusedDays }),
  }).toString();
  if (isOff(report.policy) && report.items.length === 0) {
    return emptyState(
      "No templates are deleted automatically",
      "No rule is configured on every node. Try other numbers to see their effect.",
    );
  }
  return html`<p class="lead">${isTried ? ruleText(report.policy) : ""} ${duesText(report)}</p>
    ${
      report.in_touch && report.held_back === undefined
        ? nothing
        : html`<p class="notice warn">
            ${report.held_back ?? "This node is not in sync with the other nodes yet"}: until then
            nothing is deleted${report.in_touch ? " automatically" : ""}.
          </p>`
    }
    ${report.items.length === 0 ? nothing : items(model)}
    ${
      report.items.length > MAX_ITEMS
        ? html`<p class="dim">
            and ${report.items.length - MAX_ITEMS} more, which the command line lists
          </p>`
        : nothing
    }
    ${
      report.items.some(({ kept_by }) => kept_by === "")
        ? html`<p>
            ${confirmLink(
              `/ui/storage/retention/apply${query === "" ? "" : `?${query}`}`,
              "Delete these now",
              "danger",
            )}
          </p>`
        : nothing
    }`;
};

export const retentionPage = (model: RetentionModel): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/storage">Storage</a></p>
        <h1>Retention</h1>
        <p class="lead">${ruleText(model.inForce)}</p>
      </div>
    </div>
    <section>
      <h2>Rule in force</h2>
      <div class="answer">
        <p class="hint">
          It is set by <code>retention_keep_last</code> and <code>retention_unused_ttl</code> in the
          configuration file of each node, <code>/etc/templatecenter/config.toml</code> unless the
          daemon was given another, or by <code>TEMPLATECENTER_RETENTION_KEEP_LAST</code> and
          <code>TEMPLATECENTER_RETENTION_UNUSED_TTL</code>; a node reads them when it starts. A rule
          applies only if every node has it, and the mildest setting counts. A template that is due
          is announced, and deleted if it is still due after <code>retention_grace</code>.
        </p>
        ${ruleTable(model)}
      </div>
    </section>
    <section>
      <h2>Dry run</h2>
      ${tryForm(model)}
      <div class="answer">${dryRun(model)}</div>
    </section>
    <section class="card">
      <h2>From the command line</h2>
      ${commandBox(commandLines.retentionPreview(), "Preview")}
    </section>`;
