/** The log of a sandbox's requests through the proxy. */
import type { LoggedRequest, SandboxInfo } from "../../domain/index.ts";
import { emptyState, pageHead, statusMark, timeAgo } from "../frame/bits.ts";
import { selectOptions } from "../fragments/inputs.ts";
import { filterForm, noMatch, paged, searchField } from "../fragments/lists.ts";
import { table } from "../fragments/tables.ts";
import { formatSize } from "../frame/format.ts";
import { type Html, html, join, nothing } from "../frame/html.ts";
import { sentenceCase } from "../frame/status.ts";
import {
  OUTCOMES,
  type RequestList,
  describeRulePlace,
  findOutcome,
  requestUrl,
} from "../models/requests.ts";
import { sandboxName, sandboxPath } from "../models/sandboxes.ts";

const note = (text: string | undefined): Html =>
  text ? html`<div class="sub">${text}</div>` : nothing;

function result(request: LoggedRequest): Html {
  const { status, error, rule_text } = request;
  switch (findOutcome(request)) {
    case "answered":
      return html`${status}`;
    case "denied":
      // The error of a denying rule only repeats the rule's position.
      return join([
        statusMark({ word: "Denied", shape: "failed", tone: "bad" }),
        note(rule_text?.startsWith("deny") === true ? undefined : error),
      ]);
    case "failed":
      return join([
        statusMark({
          word: status === 0 ? "No response" : `Failed: ${status}`,
          shape: "failed",
          tone: "warn",
        }),
        note(error),
      ]);
  }
}

const row = (request: LoggedRequest, now: number): Html =>
  html`<tr class="${findOutcome(request)}">
    <th scope="row" class="wide"><b>${request.method}</b> ${requestUrl(request)}</th>
    <td class="text">${result(request)}</td>
    <td class="wide">
      ${request.rule_text}${note(request.rule && describeRulePlace(request.rule))}
    </td>
    <td class="text">${request.secrets.join(", ")}</td>
    <td class="text">
      ${formatSize(request.sent_bytes)} out, ${formatSize(request.received_bytes)} in
      ${note(request.response_changes && `Response ${request.response_changes.join(" and ")}`)}
    </td>
    <td class="num">${timeAgo(request.time, now)}</td>
  </tr>`;

const HEADS = ["Request", "Result", "Rule", "Secrets", "Bytes", "Sent"];

const outcomeField = ({ outcome, counts }: RequestList): Html =>
  html`<label for="outcome" class="vh">Result</label
    ><select id="outcome" name="outcome">
      ${selectOptions([["", "Any result"], ...OUTCOMES.map((outcome) => [outcome, `${sentenceCase(outcome)} (${counts[outcome]})`] as const)], outcome ?? "")}
    </select>`;

export function requestsPage(box: SandboxInfo, list: RequestList, now: number): Html {
  const action = sandboxPath(box.sandbox_id, "/requests");
  const head = pageHead({
    title: `Requests of ${sandboxName(box)}`,
    lead: "Its latest requests to hosts with a secret or an HTTP rule. Reload the page for newer requests.",
    crumb: { href: sandboxPath(box.sandbox_id), text: sandboxName(box) },
  });
  if (OUTCOMES.every((outcome) => list.counts[outcome] === 0))
    return join([
      head,
      emptyState("No requests yet", "A request is listed when its response has ended."),
    ]);
  const fields = join([
    searchField("text", "Address, status, rule or secret", list.text),
    outcomeField(list),
  ]);
  const { sorting } = list;
  const rows = table(
    "Requests",
    HEADS,
    list.items.map((request) => row(request, now)),
    { sorting },
  );
  const isFiltered = list.text !== "" || list.outcome !== undefined;
  return html`${head}${filterForm({ action, fields, isFiltered, sorting })}
    <div id="requests">
      ${list.items.length === 0 ? noMatch(action, sorting) : paged(list, rows)}
    </div>`;
}
