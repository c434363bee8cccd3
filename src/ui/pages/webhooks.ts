/** Pages about webhooks: the list, one with its failures, and the only page that shows a secret. */
import type {
  CreatedWebhook,
  WebhookFailure,
  WebhookInfo,
  WebhookList,
  WebhookProgress,
} from "../../domain/index.ts";
import {
  commandBox,
  confirmLink,
  copyable,
  emptyState,
  facts,
  missingNodes,
  pageHead,
  statusMark,
  timeAgo,
} from "../frame/bits.ts";
import { table } from "../fragments/tables.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { status, type Status } from "../frame/status.ts";
import { commandLines } from "../models/command-lines.ts";
import { searchableList } from "../fragments/lists.ts";
import type { ListPage } from "../models/paging.ts";
import { type SortColumns, byNumber, byStatus, byText, byTime } from "../models/sorting.ts";

export const WEBHOOKS = { href: "/ui/webhooks", text: "Webhooks" } as const;
export const webhookPath = (name: string, more = ""): string =>
  `${WEBHOOKS.href}/${encodeURIComponent(name)}${more}`;

export function webhookStatus({ failing, pending }: WebhookProgress): Status {
  if (failing > 0) return { word: "Failing", shape: "failed", tone: "bad" };
  return status(pending > 0 ? "PENDING" : "OK");
}

const lastDelivery = ({ last_delivered_at: at }: WebhookProgress, now: number): Html =>
  at === undefined ? html`none yet` : timeAgo(at, now);

const row = (hook: WebhookList["items"][number], now: number): Html =>
  html`<tr>
    <td>${statusMark(webhookStatus(hook))}</td>
    <th scope="row"><a class="row" href="${webhookPath(hook.name)}">${hook.name}</a></th>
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
  now: number,
): Html =>
  html`${pageHead({
    title: "Webhooks",
    lead: "Signed requests that tell other programs about templates, snapshots and sandboxes.",
    actions: html`<a class="btn primary" href="/ui/new-webhook">New webhook</a>`,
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
      list.items.map((hook) => row(hook, now)),
      { sorting: list.sorting },
    ),
  })}`;

const failureRow = (failure: WebhookFailure, now: number): Html =>
  html`<tr>
    <td>${failure.state}</td>
    <th scope="row">${failure.type}<span class="sub">${failure.subject}</span></th>
    <td class="wide">${failure.error}</td>
    <td class="num">${failure.attempts}</td>
    <td class="num">${failure.node_id}</td>
    <td class="num">${timeAgo(failure.at, now)}</td>
  </tr>`;

export const webhookPage = (hook: WebhookInfo, now: number): Html =>
  html`${pageHead({
      title: html`${hook.name} ${statusMark(webhookStatus(hook))}`,
      lead: `Sends its events to ${hook.origin}. The rest of the address may be secret, and is not shown.`,
      crumb: WEBHOOKS,
      actions: join([
        confirmLink(webhookPath(hook.name, "/test"), "Test"),
        hook.failing > 0 ? confirmLink(webhookPath(hook.name, "/retry"), "Retry now") : nothing,
        html`<a class="btn" href="${webhookPath(hook.name, "/edit")}">Edit</a>`,
        confirmLink(webhookPath(hook.name, "/delete"), "Delete", "danger"),
      ]),
    })}
    ${missingNodes(hook.unanswered)}
    <div class="card">
      ${facts([
        ["Events", hook.events.join(", ")],
        ["Project", hook.project],
        ["Waiting", String(hook.pending)],
        ["Oldest waiting", hook.oldest_pending_at && timeAgo(hook.oldest_pending_at, now)],
        ["Dropped", `${hook.dropped}, each after ${hook.attempts} attempts`],
        ["Last delivery", lastDelivery(hook, now)],
        ["Created", html`${timeAgo(hook.created_at, now)} by ${hook.created_by}`],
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
              hook.failures.map((failure) => failureRow(failure, now)),
            )
      }
    </section>`;

export const webhookSecretPage = ({ name, origin }: CreatedWebhook, secret: string): Html =>
  html`${pageHead({
      title: "The webhook was created",
      lead: "The receiver checks signatures with this secret. It is shown here only.",
      crumb: WEBHOOKS,
    })}
    <div class="card" id="made">
      ${facts([
        ["Secret", copyable(secret)],
        ["Name", name],
        ["Receiver", origin],
      ])}
    </div>
    <p class="next"><a class="btn" href="${webhookPath(name)}">Open the webhook</a></p>`;
