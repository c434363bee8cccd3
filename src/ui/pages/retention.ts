/**
 * Shows the retention rule in force, the nodes that limit it, and the templates that it would
 * delete.
 */
import {
  type AppError,
  type RetentionPolicy,
  type RetentionReport,
  policyInForce,
} from "../../domain/index.ts";
import { actionLink } from "../actions/action.ts";
import { STORAGE_ACTIONS } from "../actions/storage.ts";
import { emptyState, statusMark, timeAgo } from "../frame/bits.ts";
import { inputFields } from "../fragments/inputs.ts";
import { table } from "../fragments/tables.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { type InputValues, toProblems } from "../models/inputs.ts";
import { createNames } from "../models/lookups.ts";
import {
  RETENTION_INPUTS,
  duesText,
  fateText,
  nodeRules,
  reasonText,
  ruleText,
} from "../models/retention.ts";
import { status } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";

interface RetentionModel {
  /** Result of the dry run. */
  readonly report: RetentionReport;
  /** The rule that the visitor tries, and its errors. */
  readonly values: InputValues;
  readonly refusal: AppError | undefined;
}

const isOff = ({ keep_last, unused_ttl_ms }: RetentionPolicy) =>
  keep_last === 0 && unused_ttl_ms === 0;

const ruleTable = (rules: ReturnType<typeof nodeRules>): Html =>
  table(
    "Configuration of the nodes",
    ["Node", "Keep last", "Unused for", "Effect on the rule"],
    rules.map(
      (rule) =>
        html`<tr id="rule-${rule.nodeId}">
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

const items = (report: RetentionReport, { services, now }: Visitor): Html => {
  const names = createNames(services);
  return table(
    "Templates that the rule applies to",
    ["Template", "Action", "Why", "Line", "Status", "Made", "Last used"],
    listedItems(report).map(
      (retentionItem) =>
        html`<tr id="due-${retentionItem.template_id}">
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
};

const readTried = (values: InputValues): Record<string, string> =>
  Object.fromEntries(
    RETENTION_INPUTS.flatMap(({ name }) => (values[name] ? [[name, values[name]]] : [])),
  );

const tryForm = ({ values, refusal }: RetentionModel): Html =>
  html`<form class="card" method="get" action="/ui/storage/retention">
    <div class="grid">
      ${inputFields(RETENTION_INPUTS, values, refusal ? toProblems(RETENTION_INPUTS, refusal) : {})}
    </div>
    <div class="acts">
      <button type="submit" class="btn">Try</button>${
        Object.keys(readTried(values)).length > 0
          ? html`<a class="btn" href="/ui/storage/retention">Clear</a>`
          : nothing
      }
    </div>
  </form>`;

const dryRun = ({ report, values }: RetentionModel, visitor: Visitor): Html => {
  const query = readTried(values);
  const isTried = Object.keys(query).length > 0;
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
    ${report.items.length === 0 ? nothing : items(report, visitor)}
    ${
      report.items.length > MAX_ITEMS
        ? html`<p class="dim">
            and ${report.items.length - MAX_ITEMS} more, which the command line lists
          </p>`
        : nothing
    }
    ${
      report.in_touch && report.items.some(({ kept_by }) => kept_by === "")
        ? html`<p>
            ${actionLink(STORAGE_ACTIONS.applyRetention, undefined, visitor, isTried ? { query } : {})}
          </p>`
        : nothing
    }`;
};

export function retentionPage(model: RetentionModel, visitor: Visitor): Html {
  const nodes = visitor.services.nodes.list();
  const inForce = policyInForce(nodes);
  return html`<div class="head">
      <div>
        <p class="crumb"><a href="/ui/storage">Storage</a></p>
        <h1>Retention</h1>
        <p class="lead">${ruleText(inForce)}</p>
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
        ${ruleTable(nodeRules(nodes, inForce))}
      </div>
    </section>
    <section>
      <h2>Dry run</h2>
      ${tryForm(model)}
      <div class="answer">${model.refusal ? nothing : dryRun(model, visitor)}</div>
    </section>`;
}
