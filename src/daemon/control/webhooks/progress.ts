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
import { decodeJson, encodeJson, type Members, type Transport } from "../../../gossip/index.ts";
import { askMember } from "../rpc/member-request.ts";
import type { Channel } from "./channel.ts";
import type { History } from "./history.ts";

const ASK_MS = 3_000;

export const questionSchema = z.looseObject({
  v: z.literal(1),
  ids: z.array(z.string()).max(1_000),
  failures: z.number().int().min(0).max(WEBHOOK_LIMITS.failuresShown),
});
export const answerSchema = z.looseObject({ items: z.array(webhookProgressSchema) });

export interface ProgressDeps {
  readonly transport: Transport;
  readonly members: Members;
  readonly shared: Channel;
  readonly local: Channel;
  readonly history: History;
}

export type AskProgress = (webhooks: readonly Webhook[], failures: number) => Promise<WebhookList>;

function sumOf(some: readonly (WebhookProgress | undefined)[], failures: number): WebhookProgress {
  const all = some.flatMap((one) => one ?? []);
  const count = (field: "pending" | "failing" | "dropped") =>
    all.reduce((sum, one) => sum + one[field], 0);
  const times = (field: "oldest_pending_at" | "last_delivered_at") =>
    all.flatMap((one) => one[field] ?? []).sort();
  return {
    pending: count("pending"),
    failing: count("failing"),
    dropped: count("dropped"),
    oldest_pending_at: times("oldest_pending_at")[0],
    last_delivered_at: times("last_delivered_at").at(-1),
    failures: all
      .flatMap((one) => one.failures)
      .sort((a, b) => Date.parse(b.at) - Date.parse(a.at))
      .slice(0, failures),
  };
}

/** Answers other members, and returns the function that asks them all. */
export function shareProgress(deps: ProgressDeps): AskProgress {
  const { transport, members, shared, local, history } = deps;
  const own = ({ ids, failures }: z.infer<typeof questionSchema>) =>
    ids.map((id) => sumOf([local.couriers.get(id)?.progress(failures), history.of(id)], failures));
  transport.handle("webhooks", async (_from, body) =>
    encodeJson({ items: own(decodeJson(questionSchema, body, "a question about webhooks")) }),
  );
  return async (webhooks, failures) => {
    const unanswered: WebhookList["unanswered"] = [];
    if (webhooks.length === 0) return { items: [], unanswered };
    const question = { v: 1 as const, ids: webhooks.map((one) => one.webhook_id), failures };
    const asked = { protocol: "webhooks", question, answer: answerSchema } as const;
    const others = members.others().map(async (node_id) => {
      try {
        return (await askMember(deps, node_id, { ...asked, timeoutMs: ASK_MS })).items;
      } catch (error) {
        const reason = errorText(error).includes("could not negotiate")
          ? "it runs an earlier release, which sends no events of its sandboxes"
          : errorText(error);
        unanswered.push({ node_id, reason });
        return [];
      }
    });
    const answers = [...(await Promise.all(others)), own(question)];
    const items = webhooks.map((webhook, index) => {
      const ofCluster = shared.couriers.get(webhook.webhook_id)?.progress(failures);
      const ofNodes = answers.map((answer) => answer[index]);
      return { ...webhookView(webhook), ...sumOf([ofCluster, ...ofNodes], failures) };
    });
    return { items, unanswered };
  };
}
