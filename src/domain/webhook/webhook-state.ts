/** Says whether a webhook's receiver takes its events. */
import type { WebhookProgress } from "./webhook.ts";

/** A dropped event counts until a later event is delivered. */
export function webhookState({
  failing,
  failures,
  last_delivered_at,
}: WebhookProgress): "FAILING" | "OK" {
  const hasFailedLast = (failures[0]?.at ?? "") > (last_delivered_at ?? "");
  return failing > 0 || hasFailedLast ? "FAILING" : "OK";
}
