/** Turns an event into a request that is signed as Standard Webhooks or E2B specifies. */
import { createHash, createHmac } from "node:crypto";
import {
  WEBHOOK_SECRET_PREFIX,
  sortKeys,
  splitName,
  toLifecycleEvent,
  projectField,
  type QueuedEvent,
  type Random,
  type Webhook,
} from "../../../domain/index.ts";
import type { Post } from "./ports.ts";

type Event = Pick<QueuedEvent, "id" | "type" | "timestamp" | "sequence" | "data">;

export const newEventId = (random: Random): string => `evt_${random.uuid().replaceAll("-", "")}`;

function e2bPost(webhook: Webhook, secret: string, event: Event, nowMs: number): Post {
  const body = JSON.stringify(sortKeys(toLifecycleEvent(event)));
  const headers = {
    "content-type": "application/json",
    "e2b-webhook-id": splitName(webhook.name).name,
    "e2b-delivery-id": `${event.id}-${nowMs}`,
    "e2b-signature-version": "v1",
    "e2b-signature": createHash("sha256")
      .update(secret + body)
      .digest("base64")
      .replace(/=+$/, ""),
  };
  return { url: webhook.url, headers, body, ...projectField(webhook) };
}

/** Gives the same body on every node and in every attempt. Only time and signature differ. */
export function signedPost(webhook: Webhook, subject: string, event: Event, nowMs: number): Post {
  if (webhook.e2b !== undefined) return e2bPost(webhook, webhook.e2b.signatureSecret, event, nowMs);
  const { id, type, timestamp, sequence, data } = event;
  const body = JSON.stringify({ id, type, timestamp, subject, sequence, data: sortKeys(data) });
  const seconds = String(Math.floor(nowMs / 1_000));
  const { url, secret, former_secret: previous } = webhook;
  const isRotating = previous !== undefined && Date.parse(previous.until) > nowMs;
  const signatures = (isRotating ? [secret, previous.secret] : [secret]).map((other) => {
    const key = Buffer.from(other.slice(WEBHOOK_SECRET_PREFIX.length), "base64");
    return `v1,${createHmac("sha256", key).update(`${id}.${seconds}.${body}`).digest("base64")}`;
  });
  const headers = {
    "content-type": "application/json",
    "webhook-id": id,
    "webhook-timestamp": seconds,
    "webhook-signature": signatures.join(" "),
  };
  return { url, ...projectField(webhook), headers, body };
}
