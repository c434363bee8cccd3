/** The list of webhooks, and one webhook with its failures. */
import {
  type WebhookFailure,
  type WebhookInfo,
  type WebhookList,
  type WebhookProgress,
  webhookState,
} from "../../domain/index.ts";
import { type Action, actionLink } from "../actions/action.ts";
import type { Visitor } from "../frame/visitor.ts";
import { WEBHOOK_ACTIONS, webhookPath } from "../actions/webhooks.ts";
import {
  commandBox,
  emptyState,
  facts,
  missingNodes,
  pageHead,
  statusMark,
  timeAgo,
} from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, type Html } from "../frame/html.ts";
import { status, type Status } from "../frame/status.ts";
import { commandLines } from "../models/command-lines.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";

const { create, test, retry, edit, remove } = WEBHOOK_ACTIONS;

export const webhookStatus = (hook: WebhookProgress): Status =>
  webhookState(hook) === "OK" ? status("OK") : { ...status("FAILED"), word: "Failing" };

const lastDelivery = ({ last_delivered_at: at }: WebhookProgress, now: number): Html =>
  at === undefined ? html`none yet` : timeAgo(at, now);

const row = (hook: WebhookList["items"][number], now: number): Html =>
  html`<tr id="webhook-${hook.name}">
    <td>${statusMark(webhookStatus(hook))}</td>
    <th scope="row"><a class="row" href="${webhookPath(hook)}">${hook.name}</a></th>
    <td><span class="clip" title="${hook.origin}">${hook.origin}</span></td>
    <td>${hook.events.join(", ")}</td>
    <td class="num">${hook.pending}</td>
    <td class="num">${hook.dropped}</td>
    <td class="num">${lastDelivery(hook, now)}</td>
  </tr>`;

const HEADS = ["Status", "Webhook", "Receiver", "Events", "Waiting", "Dropped", "Last delivery"];

export const WEBHOOK_COLUMNS: SortColumns<WebhookList["items"][number]> = {
  Status: byStatus(webhookStatus),
  Webhook: byText((hook) => hook.name),
  Receiver: byText((hook) => hook.origin),
  Waiting: byNumber((hook) => hook.pending),
  Dropped: byNumber((hook) => hook.dropped),
  "Last delivery": byTime((hook) => hook.last_delivered_at),
};

export const webhooksPage = (
  list: ListPage<WebhookList["items"][number]>,
  unanswered: WebhookList["unanswered"],
  visitor: Visitor,
): Html =>
  html`${pageHead({
    title: "Webhooks",
    lead: "Signed requests that tell other programs about templates, snapshots and sandboxes.",
    actions: actionLink(create, undefined, visitor),
  })}
  ${missingNodes(unanswered)}
  ${searchableList(list, {
    id: "webhooks",
    label: "Name, receiver or event",
    empty: emptyState(
      "No webhooks yet",
      "A webhook gets the events from its creation on.",
      commandBox(commandLines.of("webhook", "create", "NAME", "URL"), "Or"),
    ),
    rows: table(
      "Webhooks",
      HEADS,
      list.items.map((hook) => row(hook, visitor.now)),
      { sorting: list.sorting },
    ),
  })}`;

const failureRow = (failure: WebhookFailure, now: number): Html =>
  html`<tr id="failure-${failure.node_id}-${failure.event_id}">
    <td>${failure.state}</td>
    <th scope="row">${failure.type}<span class="sub">${failure.subject}</span></th>
    <td class="wide">${failure.error}</td>
    <td class="num">${failure.attempts}</td>
    <td class="num">${failure.node_id}</td>
    <td class="num">${timeAgo(failure.at, now)}</td>
  </tr>`;

export const webhookPage = (hook: WebhookInfo, visitor: Visitor): Html =>
  html`${pageHead({
      title: html`${hook.name} ${statusMark(webhookStatus(hook))}`,
      lead: `Sends its events to ${hook.origin}. The rest of the address may be secret, and is not shown.`,
      crumb: { href: "/ui/webhooks", text: "Webhooks" },
      actions: join(
        [test, retry, edit, remove].map((action: Action<WebhookInfo>) =>
          actionLink(action, hook, visitor),
        ),
      ),
    })}
    ${missingNodes(hook.unanswered)}
    <div class="card">
      ${facts([
        ["Events", hook.events.join(", ")],
        ["Project", hook.project],
        ["Waiting", String(hook.pending)],
        ["Oldest waiting", hook.oldest_pending_at && timeAgo(hook.oldest_pending_at, visitor.now)],
        ["Dropped", `${hook.dropped}, each after ${hook.attempts} attempts`],
        ["Last delivery", lastDelivery(hook, visitor.now)],
        ["Created", html`${timeAgo(hook.created_at, visitor.now)} by ${hook.created_by}`],
      ])}
    </div>
    <section>
      <h2>Latest failures</h2>
      ${
        hook.failures.length === 0
          ? html`<p class="dim">There are none.</p>`
          : table(
              "Latest failures",
              ["State", "Event", "Error", "Attempts", "Node", "Time"],
              hook.failures.map((failure) => failureRow(failure, visitor.now)),
            )
      }
    </section>`;
