/** Turns an event into a request that is signed as Standard Webhooks specifies. */
import { createHmac } from "node:crypto";
import {
  WEBHOOK_SECRET_PREFIX,
  sortKeys,
  projectField,
  type QueuedEvent,
  type Random,
  type Webhook,
} from "../../../domain/index.ts";
import type { Post } from "./ports.ts";

type Event = Pick<QueuedEvent, "id" | "type" | "timestamp" | "sequence" | "data">;

export const newEventId = (random: Random): string => `evt_${random.uuid().replaceAll("-", "")}`;

/** Gives the same body on every node and in every attempt. Only time and signature differ. */
export function signedPost(webhook: Webhook, subject: string, event: Event, nowMs: number): Post {
  const { id, type, timestamp, sequence, data } = event;
  const body = JSON.stringify({ id, type, timestamp, subject, sequence, data: sortKeys(data) });
  const seconds = String(Math.floor(nowMs / 1_000));
  const { url, secret, former_secret: previous } = webhook;
  const isRotating = previous !== undefined && Date.parse(previous.until) > nowMs;
  const signatures = (isRotating ? [secret, previous.secret] : [secret]).map((one) => {
    const key = Buffer.from(one.slice(WEBHOOK_SECRET_PREFIX.length), "base64");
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
