/** Handles operators' requests about webhooks. */
import {
  AppError,
  timestampNow,
  WEBHOOK_LIMITS,
  WEBHOOK_SECRET_PREFIX,
  tokenNameSchema,
  webhookView,
  projectField,
  qualifiedName,
  splitName,
  toOwnEventTypes,
  type E2bWebhookSettings,
  type Webhook,
  type WebhookService,
  type Owned,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";
import { newEventId, signedPost } from "./message.ts";
import type { WebhookDeps } from "./ports.ts";
import type { CollectProgress } from "./progress.ts";
import type { TemplateWatch } from "./template-watch.ts";
import type { WithinLimit } from "../limits/reservations.ts";
import { wantsSandboxes, wantsTemplates } from "./webhook-table.ts";

const SECRET_BYTES = 32;

export interface ServiceDeps extends WebhookDeps {
  readonly records: Records;
  readonly templates: TemplateWatch;
  readonly progress: CollectProgress;
  readonly withinLimit: WithinLimit;
  /**
   * Refuses early what is certain. The addresses of names are checked at each delivery.
   * @throws AppError address_not_allowed
   */
  readonly assertMayCall: (owner: Owned | undefined, url: string) => void;
}

const notFound = (name: string) =>
  new AppError("webhook_not_found", `webhook ${JSON.stringify(name)} not found`);

const eventsOf = ({ enabled, events }: E2bWebhookSettings): string[] =>
  enabled ? toOwnEventTypes(events) : [];

function changed(
  before: Webhook,
  request: Parameters<WebhookService["change"]>[1],
  nowMs: number,
): Webhook {
  const { url = before.url, e2b = before.e2b } = request;
  const events = e2b === undefined ? (request.events ?? before.events) : eventsOf(e2b);
  const { attempts = before.attempts, secret = before.secret } = request;
  const until = new Date(nowMs + WEBHOOK_LIMITS.previousSecretMs).toISOString();
  return {
    ...before,
    ...(e2b === undefined ? {} : { e2b }),
    url,
    events,
    attempts,
    secret,
    revision: before.revision + 1,
    ...(secret === before.secret ? {} : { former_secret: { secret: before.secret, until } }),
    ...(wantsSandboxes(before) ? {} : { sandboxes_since: new Date(nowMs).toISOString() }),
  };
}

export function createWebhookService(deps: ServiceDeps): WebhookService {
  const { records, templates, progress, webhooks, clock, random, nodeId } = deps;
  const now = () => timestampNow(clock);

  const find = async (name: string): Promise<Webhook> => {
    if (!tokenNameSchema.safeParse(splitName(name).name).success) throw notFound(name);
    const found =
      records.get("webhook", name) ??
      // Another node may have created it a moment ago.
      (await records.read("webhook", name));
    if (found === undefined) throw notFound(name);
    return found;
  };
  const prepareFor = async (events: string[]): Promise<void> => {
    if (wantsTemplates({ events }) && !templates.isWatching) await templates.notePresent();
  };

  return {
    list: (project) => progress(webhooks.list(project), 1),
    listE2b: (project) =>
      webhooks
        .list(project)
        .flatMap((webhook) => (webhook.e2b ? [{ ...webhook, e2b: webhook.e2b }] : [])),
    async info(name) {
      const { items, unanswered } = await progress(
        [await find(name)],
        WEBHOOK_LIMITS.listedFailures,
      );
      const [item] = items;
      if (item === undefined) throw notFound(name);
      return { ...item, unanswered };
    },
    async create(request, context) {
      const { url, e2b, attempts = WEBHOOK_LIMITS.attempts } = request;
      const events = e2b === undefined ? (request.events ?? ["*"]) : eventsOf(e2b);
      const project = context.caller?.project;
      const name = qualifiedName(project, request.name);
      deps.assertMayCall({ project }, url);
      await prepareFor(events);
      const made = Buffer.from(random.bytes(SECRET_BYTES)).toString("base64");
      const { secret = WEBHOOK_SECRET_PREFIX + made } = request;
      const webhook: Webhook = {
        webhook_id: Buffer.from(random.bytes(6)).toString("hex"),
        name,
        ...projectField({ project }),
        secret,
        url,
        events,
        attempts,
        ...(e2b === undefined ? {} : { e2b }),
        revision: 1,
        created_at: now(),
        created_by: context.actor.slice(0, 256),
      };
      const written = await deps.withinLimit({ kind: "webhook", project }, name, () =>
        records.update("webhook", name, (record) => (record === undefined ? webhook : undefined)),
      );
      if (written?.webhook_id !== webhook.webhook_id) {
        throw new AppError("webhook_name_taken", `there is a webhook ${name} already`);
      }
      return { ...webhookView(webhook), ...(request.secret === undefined ? { secret } : {}) };
    },
    async change(name, request) {
      const owner = await find(name);
      if (owner.e2b !== undefined && (request.events ?? request.secret) !== undefined) {
        const text = `the events and the secret of ${name} are changed at /e2b/events/webhooks`;
        throw new AppError("invalid_request", text);
      }
      if (request.url !== undefined) deps.assertMayCall(owner, request.url);
      await prepareFor(request.e2b ? eventsOf(request.e2b) : (request.events ?? []));
      const webhook = await records.update(
        "webhook",
        name,
        (before) => before && changed(before, request, clock.now()),
      );
      if (webhook === undefined) throw notFound(name);
      return webhookView(webhook);
    },
    async remove(name) {
      await find(name);
      await records.update("webhook", name, (record) => record && null);
    },
    async test(name) {
      const webhook = await find(name);
      const id = newEventId(random);
      const data = { node_id: nodeId };
      const event = { id, type: "webhook.test", timestamp: now(), sequence: 0, data };
      const began = clock.monotonic();
      const { error } = await deps.post(signedPost(webhook, name, event, clock.now()));
      const duration_ms = Math.round(clock.monotonic() - began);
      return { event_id: id, node_id: nodeId, delivered: error === undefined, error, duration_ms };
    },
  };
}
