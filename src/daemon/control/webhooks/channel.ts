/** Joins one kind of outboxes with its recorder, and with a dispatcher for each webhook. */
import { mapEvents, withoutWebhook, type Outbox } from "../../../domain/index.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import { Dispatcher, type DispatcherDeps } from "./dispatcher.ts";
import { inSlices } from "./retry.ts";
import type { Outboxes } from "./ports.ts";
import { Recorder } from "./recorder.ts";

export class Channel {
  readonly #deps: DispatcherDeps;
  readonly outboxes: Outboxes;
  readonly recorder: Recorder;
  /** By webhook id. */
  readonly dispatchers = new Map<string, Dispatcher>();

  constructor(deps: DispatcherDeps) {
    this.#deps = deps;
    this.outboxes = deps.outboxes;
    this.recorder = new Recorder({
      ...deps,
      hasCapacity: (webhookId, project) =>
        this.dispatchers.get(webhookId)?.hasCapacity(project) ?? true,
    });
  }

  /** Call this when the subject's outbox has changed. */
  plan(subject: string): void {
    if (this.dispatchers.size === 0) return;
    const outbox = this.outboxes.get(subject);
    for (const dispatcher of this.dispatchers.values()) dispatcher.plan(subject, outbox);
  }

  /** Call this at the start, and when a webhook has changed. */
  async followWebhooks(): Promise<void> {
    const ids = this.#deps.webhooks().map(({ webhook_id }) => webhook_id);
    for (const [id, dispatcher] of this.dispatchers) {
      if (ids.includes(id)) continue;
      this.dispatchers.delete(id);
      void dispatcher.stop();
    }
    for (const id of ids) {
      if (!this.dispatchers.has(id)) this.dispatchers.set(id, new Dispatcher(this.#deps, id));
    }
    await inSlices(this.#deps, this.outboxes.subjects(), (subject) => this.plan(subject));
  }

  /** Returns the outbox without the events of removed webhooks; the same object if it has none. */
  withoutRemoved(outbox: Outbox): Outbox {
    const removed = outbox.events.flatMap(({ to }) => to.filter((id) => !this.dispatchers.has(id)));
    if (removed.length === 0) return outbox;
    return mapEvents(outbox, (event) => [...new Set(removed)].reduce(withoutWebhook, event));
  }

  async stop(): Promise<void> {
    await stopAll([this.recorder.queue, ...this.dispatchers.values()]);
  }
}
