/** Sums up how far the deliveries are. Each node knows its sandboxes' events and its history. */
import { z } from "zod";
import {
  WEBHOOK_LIMITS,
  errorText,
  webhookProgressSchema,
  webhookView,
  type Webhook,
  type WebhookList,
  type WebhookProgress,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Channel } from "./channel.ts";
import type { History } from "./history.ts";

export const webhookProtocol = defineProtocol({
  id: "webhooks",
  subject: "a question about webhooks",
  omits: { what: true, responseVersion: true },
  methods: {
    progress: {
      request: z.object({
        ids: z.array(z.string()).max(1_000),
        failures: z.number().int().min(0).max(WEBHOOK_LIMITS.listedFailures),
      }),
      response: z.looseObject({ items: z.array(webhookProgressSchema) }),
    },
  },
});

export interface ProgressDeps extends NodeDeps<"transport" | "members"> {
  readonly shared: Channel;
  readonly local: Channel;
  readonly history: History;
}

export type CollectProgress = (
  webhooks: readonly Webhook[],
  failures: number,
) => Promise<WebhookList>;

function sumProgress(
  some: readonly (WebhookProgress | undefined)[],
  failures: number,
): WebhookProgress {
  const all = some.flatMap((progress) => progress ?? []);
  const count = (field: "pending" | "failing" | "dropped") =>
    all.reduce((sum, progress) => sum + progress[field], 0);
  const times = (field: "oldest_pending_at" | "last_delivered_at") =>
    all.flatMap((progress) => progress[field] ?? []).sort();
  return {
    pending: count("pending"),
    failing: count("failing"),
    dropped: count("dropped"),
    oldest_pending_at: times("oldest_pending_at")[0],
    last_delivered_at: times("last_delivered_at").at(-1),
    failures: all
      .flatMap((progress) => progress.failures)
      .sort((a, b) => Date.parse(b.at) - Date.parse(a.at))
      .slice(0, failures),
  };
}

/** Serves this node's progress, and returns the function that collects that of all members. */
export function shareProgress(deps: ProgressDeps): CollectProgress {
  const { transport, members, shared, local, history } = deps;
  const own = (ids: readonly string[], failures: number) =>
    ids.map((id) =>
      sumProgress([local.dispatchers.get(id)?.progress(failures), history.of(id)], failures),
    );
  serveRpc(transport, webhookProtocol, {
    progress: ({ ids, failures }) => ({ items: own(ids, failures) }),
  });
  const client = createRpcClient(deps, webhookProtocol);
  return async (webhooks, failures) => {
    const unanswered: WebhookList["unanswered"] = [];
    if (webhooks.length === 0) return { items: [], unanswered };
    const ids = webhooks.map((webhook) => webhook.webhook_id);
    const others = members.others().map(async (node_id) => {
      try {
        return (await client.call(node_id, "progress", { ids, failures })).items;
      } catch (error) {
        unanswered.push({ node_id, reason: errorText(error) });
        return [];
      }
    });
    const responses = [...(await Promise.all(others)), own(ids, failures)];
    const items = webhooks.map((webhook, index) => {
      const ofCluster = shared.dispatchers.get(webhook.webhook_id)?.progress(failures);
      const ofNodes = responses.map((response) => response[index]);
      return { ...webhookView(webhook), ...sumProgress([ofCluster, ...ofNodes], failures) };
    });
    return { items, unanswered };
  };
}
