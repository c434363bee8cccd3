/**
 * Webhooks: their records, requests and views. A webhook is a record of the kind `cluster`, like an
 * access token and for the same reason.
 */
import { z } from "zod";
import type { CallContext } from "../access/call-context.ts";
import { maySee, projectField, type Owned } from "../access/ownership.ts";
import { ownerSchema } from "../access/project.ts";
import { e2bWebhookSchema, type E2bWebhookSettings } from "./lifecycle-events.ts";
import { nearest } from "../base/nearest.ts";
import { tokenNameSchema } from "../access/access-token.ts";

export const WEBHOOK_LIMITS = {
  /** Of the operator, and of each project. */
  webhooks: 16,
  /** Attempts at one event by default. They span about a day. */
  attempts: 36,
  firstPauseMs: 1_000,
  /** Longest pause between attempts, also where a receiver requests a longer pause. */
  longestPauseMs: 3_600_000,
  responseMs: 10_000,
  /**
   * Events that wait for one webhook: in the cluster's records, and on each node. The operator's
   * webhooks get the events of all projects.
   */
  pending: { each: 10_000, total: 40_000 },
  /** Events that wait in one subject's outbox, which must fit into a message between members. */
  pendingPerSubject: 32,
  labelCharacters: 2_048,
  listedFailures: 100,
  /** Time in which a replaced secret still signs, beside the new one. */
  previousSecretMs: 24 * 3_600_000,
} as const;

const WEBHOOK_EVENTS = [
  "template.created",
  "template.ready",
  "template.partially_ready",
  "template.failed",
  "template.updated",
  "template.deleted",
  "template.build_succeeded",
  "template.build_failed",
  "snapshot.created",
  "snapshot.ready",
  "snapshot.partially_ready",
  "snapshot.failed",
  "snapshot.updated",
  "snapshot.deleted",
  "sandbox.started",
  "sandbox.updated",
  "sandbox.paused",
  "sandbox.resumed",
  "sandbox.rolled_back",
  "sandbox.stopped",
  "sandbox.deleted",
] as const;
export type WebhookEventType = (typeof WEBHOOK_EVENTS)[number];

const FILTERS = ["*", "template.*", "snapshot.*", "sandbox.*", ...WEBHOOK_EVENTS];

/** Clients may move a timeout every few seconds, so no wildcard covers this event. */
export const TIMEOUT_EVENT = "sandbox.updated";

/** Reports whether one of the webhook's filters covers the type of event. */
const wantsEvent = ({ events }: Pick<Webhook, "events">, type: string): boolean =>
  events.some((event) =>
    event.endsWith("*") && type !== TIMEOUT_EVENT
      ? type.startsWith(event.slice(0, -1))
      : event === type,
  );

/** Reports whether the webhook receives the event. A project's gets only those of the project. */
export const receivesEvent = (webhook: Webhook, type: string, subject: Owned): boolean =>
  wantsEvent(webhook, type) && maySee(webhook, subject);

export const WEBHOOK_SECRET_PREFIX = "whsec_";
const SECRET = /^whsec_([A-Za-z0-9+/]{4}){8,21}([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

const filterSchema = z
  .string()
  .max(64)
  .superRefine((filter, context) => {
    if (FILTERS.includes(filter)) return;
    const near = nearest(filter, FILTERS);
    const advice = near === undefined ? `there are ${FILTERS.join(", ")}` : `did you mean ${near}?`;
    context.addIssue({ code: "custom", message: `${filter} is no event; ${advice}` });
  });

const settingsSchema = z.strictObject({
  url: z
    .string()
    .max(2_048)
    .refine(
      (text) => /^https?:\/\/[^\s/\\]\S*$/i.test(text) && URL.canParse(text),
      "must be an address such as https://ci.example.com/hooks",
    )
    .refine(
      (text) => !/^[^/]*\/\/[^/?#]*@/.test(text),
      "must not have a user or password: the signature tells the receiver who sends",
    )
    .describe(
      "URL that receives the events; responses show only its origin, because the rest may be secret",
    ),
  events: z
    .array(filterSchema)
    .min(1)
    .max(64)
    .optional()
    .describe("types of events, or groups such as sandbox.*; default: all"),
  secret: z
    .string()
    .regex(SECRET, "must be whsec_ and 24 to 64 random bytes in base64")
    .optional()
    .describe("secret that signs the events; default: a generated secret"),
  attempts: z
    .number()
    .int()
    .min(1)
    .max(1_000)
    .optional()
    .describe(
      `attempts until an event is dropped; default: ${WEBHOOK_LIMITS.attempts}, which take about a day`,
    ),
});

export const createWebhookSchema = settingsSchema.extend({ name: tokenNameSchema });
export const changeWebhookSchema = settingsSchema.partial();

const publicFields = {
  name: z.string().describe("operators see a project's webhook as PROJECT/NAME"),
  project: ownerSchema,
  events: z.array(z.string()),
  attempts: z.number().int(),
  created_at: z.string(),
  created_by: z.string(),
};

export const webhookSchema = z.looseObject({
  /** Random, so that a later webhook of the same name inherits no events. */
  webhook_id: z.string(),
  secret: z.string(),
  former_secret: z.object({ secret: z.string(), until: z.string() }).optional(),
  url: z.string().refine((text) => URL.canParse(text)),
  /** Rises with each change, which ends the pauses that began before it. */
  revision: z.number().int(),
  /** Since when it wants events of sandboxes, if not since its creation. */
  sandboxes_since: z.string().optional(),
  /** Present if it gets its events in E2B's form. */
  e2b: e2bWebhookSchema.optional(),
  ...publicFields,
});
export type Webhook = z.infer<typeof webhookSchema>;
export type E2bWebhook = Pick<Webhook, "name" | "project" | "url" | "created_at"> & {
  readonly e2b: E2bWebhookSettings;
};

/** With `e2b`, these settings decide the events. */
type WithE2b<Schema extends z.ZodType> = z.infer<Schema> & { readonly e2b?: E2bWebhookSettings };

export const webhookViewSchema = z.object({
  ...publicFields,
  origin: z.string().describe("protocol, host and port of the webhook's URL"),
});
type WebhookView = z.infer<typeof webhookViewSchema>;

export function webhookView(webhook: Webhook): WebhookView {
  const { name, url, events, attempts, created_at, created_by } = webhook;
  const { origin } = new URL(url);
  return { name, ...projectField(webhook), origin, events, attempts, created_at, created_by };
}

export const createdWebhookSchema = webhookViewSchema.extend({
  secret: z
    .string()
    .optional()
    .describe("shown only here, and only if the request named no secret"),
});
export type CreatedWebhook = z.infer<typeof createdWebhookSchema>;

const webhookFailureSchema = z.object({
  event_id: z.string(),
  type: z.string(),
  subject: z.string(),
  state: z.enum(["retrying", "dropped"]),
  attempts: z.number().int(),
  error: z.string(),
  node_id: z.string(),
  at: z.string(),
  next_attempt_at: z.string().optional(),
});
export type WebhookFailure = z.infer<typeof webhookFailureSchema>;

export const webhookProgressSchema = z.object({
  pending: z.number().int().describe("number of events that wait for delivery"),
  failing: z
    .number()
    .int()
    .describe(
      "number of templates, snapshots and sandboxes whose next event has failed at least once",
    ),
  dropped: z.number().int().describe("number of events that were dropped without delivery"),
  oldest_pending_at: z.string().optional(),
  last_delivered_at: z.string().optional(),
  failures: z.array(webhookFailureSchema).describe("the latest failures, newest first"),
});
export type WebhookProgress = z.infer<typeof webhookProgressSchema>;

const stateSchema = webhookViewSchema.extend(webhookProgressSchema.shape);
const unanswered = z
  .array(z.object({ node_id: z.string(), reason: z.string() }))
  .describe("nodes whose sandbox events and dropped events are not counted");

export const webhookListSchema = z.object({ items: z.array(stateSchema), unanswered });
export type WebhookList = z.infer<typeof webhookListSchema>;

export const webhookInfoSchema = stateSchema.extend({ unanswered });
export type WebhookInfo = z.infer<typeof webhookInfoSchema>;

export const webhookTestSchema = z.object({
  event_id: z.string(),
  node_id: z.string(),
  delivered: z.boolean(),
  error: z.string().optional(),
  duration_ms: z.number(),
});
export type WebhookTest = z.infer<typeof webhookTestSchema>;

/** Operations on webhooks. Those that take a name throw AppError webhook_not_found. */
export interface WebhookService {
  /** Shows only the latest failure of each. @param project only those of this project */
  list(project?: string): Promise<WebhookList>;
  info(name: string): Promise<WebhookInfo>;
  /** Those that get their events in E2B's form. @param project only those of this project */
  listE2b(project?: string): readonly E2bWebhook[];
  /**
   * The webhook belongs to the caller's project.
   * @throws AppError webhook_name_taken, invalid_request, address_not_allowed, no_quorum
   */
  create(
    request: WithE2b<typeof createWebhookSchema>,
    context: CallContext,
  ): Promise<CreatedWebhook>;
  /** Also repeats failed events at once. */
  change(name: string, request: WithE2b<typeof changeWebhookSchema>): Promise<WebhookView>;
  remove(name: string): Promise<void>;
  /** Sends one event from this node, without a retry. */
  test(name: string): Promise<WebhookTest>;
}
