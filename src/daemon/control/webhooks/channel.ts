/** Joins one kind of outboxes with its recorder, and with a dispatcher for each webhook. */
import { mapEvents, withoutWebhook, type Outbox } from "../../../domain/index.ts";
import { Courier, type CourierDeps } from "./dispatcher.ts";
import { inSlices } from "./retry.ts";
import type { Outboxes } from "./ports.ts";
import { Recorder } from "./recorder.ts";

export class Channel {
  readonly #deps: CourierDeps;
  readonly outboxes: Outboxes;
  readonly recorder: Recorder;
  /** By webhook id. */
  readonly couriers = new Map<string, Courier>();

  constructor(deps: CourierDeps) {
    this.#deps = deps;
    this.outboxes = deps.outboxes;
    this.recorder = new Recorder({
      ...deps,
      pending: (webhookId) => this.couriers.get(webhookId)?.pending ?? 0,
    });
  }

  /** Call this when the subject's outbox has changed. */
  plan(subject: string): void {
    if (this.couriers.size === 0) return;
    const outbox = this.outboxes.get(subject);
    for (const courier of this.couriers.values()) courier.plan(subject, outbox);
  }

  /** Call this at the start, and when a webhook has changed. */
  async followWebhooks(): Promise<void> {
    const ids = this.#deps.webhooks().map(({ webhook_id }) => webhook_id);
    for (const [id, courier] of this.couriers) {
      if (ids.includes(id)) continue;
      this.couriers.delete(id);
      void courier.stop();
    }
    for (const id of ids) {
      if (!this.couriers.has(id)) this.couriers.set(id, new Courier(this.#deps, id));
    }
    await inSlices(this.#deps, this.outboxes.subjects(), (subject) => this.plan(subject));
  }

  /** Returns the outbox without the events of removed webhooks; the same object if it has none. */
  withoutRemoved(outbox: Outbox): Outbox {
    const removed = outbox.events.flatMap(({ to }) => to.filter((id) => !this.couriers.has(id)));
    if (removed.length === 0) return outbox;
    return mapEvents(outbox, (event) => [...new Set(removed)].reduce(withoutWebhook, event));
  }

  async stop(): Promise<void> {
    await Promise.all([...this.couriers.values()].map((courier) => courier.stop()));
  }
}
