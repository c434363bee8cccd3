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

  /** The webhooks for which each subject has events, and the reverse. A webhook may be unknown yet. */
  readonly #receivers = new Map<string, ReadonlySet<string>>();
  readonly #subjects = new Map<string, Set<string>>();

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
    const outbox = this.outboxes.get(subject);
    const receivers = new Set(outbox.events.flatMap(({ to }) => to));
    for (const id of receivers.union(this.#receivers.get(subject) ?? new Set<string>())) {
      const subjects = this.#subjects.getOrInsertComputed(id, () => new Set());
      if (receivers.has(id)) subjects.add(subject);
      else if (subjects.delete(subject) && subjects.size === 0) this.#subjects.delete(id);
      this.dispatchers.get(id)?.plan(subject, outbox);
    }
    if (receivers.size === 0) this.#receivers.delete(subject);
    else this.#receivers.set(subject, receivers);
  }

  /** Lists the subjects that have events for the webhook. */
  listSubjects = (webhookId: string): string[] => [...(this.#subjects.get(webhookId) ?? [])];

  /** Call this at the start. */
  async planAll(): Promise<void> {
    await inSlices(this.#deps, this.outboxes.subjects(), (subject) => this.plan(subject));
  }

  /** Call this for each webhook at the start, and when one has changed or was removed. */
  async followWebhook(id: string): Promise<void> {
    if (this.#deps.webhooks.find(id) === undefined) {
      void this.dispatchers.get(id)?.stop();
      return void this.dispatchers.delete(id);
    }
    this.dispatchers.getOrInsertComputed(id, () => new Dispatcher(this.#deps, id));
    await inSlices(this.#deps, this.listSubjects(id), (subject) => this.plan(subject));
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
