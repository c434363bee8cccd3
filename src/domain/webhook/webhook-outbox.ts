/**
 * The outbox of one subject: the state that its last event has reported, and the events that some
 * webhook has not received yet. An event is the difference between that state and an observation,
 * so any number of nodes may add the same observation, any number of times, and it is added once.
 */
import { z } from "zod";
import { backoffMs } from "../base/backoff.ts";
import { deriveEvents, isDeleted, type EventData, type Observation } from "./webhook-events.ts";
import { WEBHOOK_LIMITS } from "./webhook.ts";

const dataSchema = z.record(z.string(), z.unknown());

const queuedSchema = z.looseObject({
  id: z.string(),
  type: z.string(),
  timestamp: z.string(),
  sequence: z.number(),
  data: dataSchema,
  /** Ids of the webhooks that still have to receive it. */
  to: z.array(z.string()),
  /** By webhook id, the last failed attempt. */
  failed: z.record(
    z.string(),
    z.looseObject({
      attempts: z.number(),
      error: z.string(),
      node_id: z.string(),
      at_ms: z.number(),
      pause_ms: z.number(),
      revision: z.number(),
    }),
  ),
  /** By webhook id, the node that is sending it now. */
  claims: z.record(z.string(), z.looseObject({ id: z.string(), node_id: z.string() })),
});
export type QueuedEvent = z.infer<typeof queuedSchema>;

export const outboxSchema = z.looseObject({
  /** Absent before the subject's first event, and after its deletion. */
  state: dataSchema.optional(),
  /** Version of the template's record that `state` is from. */
  version: z.number(),
  /** Jobs whose end was added. */
  jobs: z.array(z.string()),
  sequence: z.number(),
  events: z.array(queuedSchema),
});
export type Outbox = z.infer<typeof outboxSchema>;

export const EMPTY_OUTBOX: Outbox = { version: 0, jobs: [], sequence: 0, events: [] };

/** Reports whether the observation would add an event. */
export function isNews(outbox: Outbox, seen: Observation): boolean {
  if (seen.of === "template" && seen.version <= outbox.version) return false;
  if (seen.of === "build" && outbox.jobs.includes(seen.jobId)) return false;
  return deriveEvents(outbox.state, seen).length > 0;
}

/** Marks the observation as reported, without an event. */
export function withKnown(outbox: Outbox, seen: Observation): Outbox {
  if (!isNews(outbox, seen)) return outbox;
  if (seen.of === "build") return { ...outbox, jobs: [...outbox.jobs, seen.jobId] };
  const { state: _before, ...rest } = outbox;
  return {
    ...rest,
    ...(seen.of === "template" ? { version: seen.version } : {}),
    ...(isDeleted(seen.data) ? {} : { state: seen.data }),
  };
}

/** Adds the observation's events. `address` gives each its id, its time and its webhooks. */
export function withObserved(
  outbox: Outbox,
  seen: Observation,
  address: (type: string, data: EventData) => Pick<QueuedEvent, "id" | "timestamp" | "to">,
): Outbox {
  if (!isNews(outbox, seen)) return outbox;
  const data = isDeleted(seen.data) ? { ...outbox.state, ...seen.data } : seen.data;
  const added = deriveEvents(outbox.state, seen).map((type, index) => {
    const sequence = outbox.sequence + index + 1;
    return { ...address(type, data), type, sequence, data, failed: {}, claims: {} };
  });
  return {
    ...withKnown(outbox, seen),
    sequence: outbox.sequence + added.length,
    events: [...outbox.events, ...added.filter(({ to }) => to.length > 0)],
  };
}

/** Changes each event, and removes those that no webhook waits for any more. */
export const mapEvents = (outbox: Outbox, change: (event: QueuedEvent) => QueuedEvent): Outbox => ({
  ...outbox,
  events: outbox.events.map(change).filter(({ to }) => to.length > 0),
});

/** Removes one webhook from the event's recipients. */
export function withoutWebhook(event: QueuedEvent, webhookId: string): QueuedEvent {
  const { [webhookId]: _failed, ...failed } = event.failed;
  const { [webhookId]: _claim, ...claims } = event.claims;
  return { ...event, to: event.to.filter((id) => id !== webhookId), failed, claims };
}

/**
 * Returns the pause after a failed attempt. It doubles each time, and up to a fifth is random
 * jitter, so that events which failed together are not retried together.
 * @param chance 0 to 1
 * @param retryAfterMs the receiver's `Retry-After`
 */
export function retryPauseMs(attempts: number, chance: number, retryAfterMs = 0): number {
  const { firstPauseMs, longestPauseMs } = WEBHOOK_LIMITS;
  const full = backoffMs({ firstMs: firstPauseMs, maxMs: longestPauseMs }, attempts);
  return Math.ceil(Math.max(full * (1 - chance / 5), Math.min(retryAfterMs, longestPauseMs)));
}
