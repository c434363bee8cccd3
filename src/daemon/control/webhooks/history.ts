/** Remembers, for each webhook, this node's last delivery and the events that it has dropped. */
import {
  timestampNow,
  WEBHOOK_LIMITS,
  errorText,
  webhookProgressSchema,
  type Catalog,
  type QueuedEvent,
  type Webhook,
  type WebhookProgress,
} from "../../../domain/index.ts";
import type { DropReason, WebhookDeps } from "./ports.ts";

const ROW = "webhook-history/";
/** Changes within this time share one write. */
const SAVE_MS = 1_000;
const NOTHING: WebhookProgress = { pending: 0, failing: 0, dropped: 0, failures: [] };

export interface Drop {
  readonly webhook: Webhook;
  readonly subject: string;
  readonly event: Pick<QueuedEvent, "id" | "type">;
  readonly attempts: number;
  readonly error: string;
}

export class History {
  readonly #deps: WebhookDeps;
  readonly #catalog: Catalog;
  readonly #kept = new Map<string, WebhookProgress>();
  readonly #unsaved = new Set<string>();

  constructor(deps: WebhookDeps, catalog: Catalog) {
    this.#deps = deps;
    this.#catalog = catalog;
  }

  async load(): Promise<void> {
    for await (const [key, row] of this.#catalog.table("setting").range({ prefix: ROW })) {
      this.#kept.set(key.slice(ROW.length), webhookProgressSchema.safeParse(row).data ?? NOTHING);
    }
  }

  of(webhookId: string): WebhookProgress {
    return this.#kept.get(webhookId) ?? NOTHING;
  }

  delivered({ webhook_id: id }: Webhook): void {
    this.#set(id, { ...this.of(id), last_delivered_at: this.#now() });
  }

  dropped(reason: DropReason, { webhook, subject, event, attempts, error }: Drop): void {
    const { log, meter, nodeId } = this.#deps;
    const fields = { event_id: event.id, type: event.type, subject, attempts, error };
    log.warn("an event for a webhook was dropped", { webhook: webhook.name, ...fields });
    meter.dropped(webhook.name, reason);
    const before = this.of(webhook.webhook_id);
    const failure = { ...fields, state: "dropped", node_id: nodeId, at: this.#now() } as const;
    const failures = [failure, ...before.failures].slice(0, WEBHOOK_LIMITS.listedFailures);
    this.#set(webhook.webhook_id, { ...before, dropped: before.dropped + 1, failures });
  }

  /** Forgets those of the webhooks that were removed. */
  trim(ids: Iterable<string> = this.#kept.keys()): void {
    for (const id of ids)
      if (this.#kept.has(id) && this.#deps.webhooks.find(id) === undefined)
        this.#set(id, undefined);
  }

  /** Never rejects: no delivery depends on the history. */
  async save(): Promise<void> {
    const local = [...this.#unsaved].map(
      (id) => ({ table: "setting", key: ROW + id, value: this.#kept.get(id) }) as const,
    );
    this.#unsaved.clear();
    if (local.length === 0) return;
    await this.#catalog.merge([], { local, sync: false }).catch((error: unknown) => {
      this.#deps.log.debug("the webhooks' history was not written", { reason: errorText(error) });
    });
  }

  #set(id: string, progress: WebhookProgress | undefined): void {
    if (progress === undefined) this.#kept.delete(id);
    else this.#kept.set(id, progress);
    if (this.#unsaved.size === 0) this.#deps.clock.after(SAVE_MS, () => void this.save());
    this.#unsaved.add(id);
  }

  #now(): string {
    return timestampNow(this.#deps.clock);
  }
}
