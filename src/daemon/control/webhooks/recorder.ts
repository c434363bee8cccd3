/**
 * Adds what this node observes to the outboxes, in order for each subject. Observations wait in
 * memory only: after a crash the subject still differs from its outbox, and is observed again.
 */
import {
  WEBHOOK_LIMITS,
  timestampNow,
  isNews,
  toLifecycleType,
  withKnown,
  withObserved,
  receivesEvent,
  eventProject,
  type Observation,
  type Outbox,
} from "../../../domain/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { Drop, History } from "./history.ts";
import { newEventId } from "./message.ts";
import type { Outboxes, WebhookDeps } from "./ports.ts";

const MAX_PER_SUBJECT = WEBHOOK_LIMITS.pendingPerSubject;
/** Writes at once, which leaves the voters time for users' changes. */
const WRITES = 64;

export interface RecorderDeps extends WebhookDeps {
  readonly outboxes: Outboxes;
  readonly history: History;
  /** Reports whether one more event of the project may wait for the webhook. */
  readonly hasCapacity: (webhookId: string, project: string | undefined) => boolean;
}

interface PendingObservation {
  readonly seen: Observation;
  readonly timestamp: string;
  /** Monotonic time at which it is this node's turn. */
  readonly turnAt: number;
  readonly isSilent: boolean;
}

export class Recorder {
  readonly #deps: RecorderDeps;
  readonly #pending = new Map<string, PendingObservation[]>();
  readonly queue: WorkQueue;

  constructor(deps: RecorderDeps) {
    this.#deps = deps;
    const run = (subject: string) => this.#writeNext(subject);
    const findProject = (subject: string) =>
      eventProject(this.#pending.get(subject)?.[0]?.seen.data) ??
      eventProject(deps.outboxes.get(subject).state);
    this.queue = deps.queues.start({
      name: "webhook-events",
      concurrency: WRITES,
      findProject,
      run,
    });
  }

  get hasPending(): boolean {
    return this.#pending.size > 0;
  }

  /** @param isSilent the state is older than the webhooks, so it is noted without an event */
  observe(subject: string, seen: Observation, isSilent = false): void {
    const { outboxes, clock } = this.#deps;
    const queued = this.#pending.get(subject) ?? [];
    const expected = queued.reduce(
      (at, observation) => withKnown(at, observation.seen),
      outboxes.get(subject),
    );
    if (!isNews(expected, seen)) return;
    const timestamp = timestampNow(clock);
    const turnAt = clock.monotonic() + outboxes.turnMs(subject);
    // While nothing can be written, the latest state replaces the one before it.
    if (queued.length >= 2 * MAX_PER_SUBJECT) queued.pop();
    queued.push({ seen, timestamp, turnAt, isSilent });
    this.#pending.set(subject, queued);
    this.queue.add(subject);
  }

  async #writeNext(subject: string): Promise<void> {
    const queued = this.#pending.get(subject) ?? [];
    const [next] = queued;
    if (next === undefined) return;
    const leftMs = next.turnAt - this.#deps.clock.monotonic();
    if (leftMs > 0) return this.queue.addAfter(leftMs, subject);
    await this.#write(subject, next);
    queued.shift();
    if (queued.length === 0) this.#pending.delete(subject);
    else this.queue.add(subject);
  }

  async #write(subject: string, observation: PendingObservation): Promise<void> {
    const { outboxes, history, webhooks } = this.#deps;
    if (webhooks.isEmpty() || !isNews(outboxes.get(subject), observation.seen)) return;
    let drops: Drop[] = [];
    await outboxes.update(subject, (outbox) => {
      drops = [];
      return observation.isSilent
        ? withKnown(outbox, observation.seen)
        : this.#add(subject, outbox, observation, drops);
    });
    for (const drop of drops) history.dropped("overflow", drop);
  }

  /** Adds the events, and puts those that exceed a limit into `drops`. */
  #add(
    subject: string,
    outbox: Outbox,
    { seen, timestamp }: PendingObservation,
    drops: Drop[],
  ): Outbox {
    const { webhooks, hasCapacity, random } = this.#deps;
    const next = withObserved(outbox, seen, (type, data) => {
      const event = { id: newEventId(random), type };
      const to: string[] = [];
      for (const webhook of webhooks
        .listFor(data)
        .filter((webhook) => receivesEvent(webhook, type, data))) {
        if (webhook.e2b !== undefined && !toLifecycleType(type, outbox.state)) continue;
        const error = "too many events wait for this webhook already";
        if (hasCapacity(webhook.webhook_id, eventProject(data))) to.push(webhook.webhook_id);
        else drops.push({ webhook, subject, event, attempts: 0, error });
      }
      return { id: event.id, timestamp, to };
    });
    if (next.events.length <= MAX_PER_SUBJECT) return next;
    // The oldest events are dropped, because only the webhooks that are furthest behind still wait
    // for them.
    for (const event of next.events.slice(0, -MAX_PER_SUBJECT)) {
      for (const webhook of event.to.flatMap((id) => webhooks.find(id) ?? [])) {
        const attempts = event.failed[webhook.webhook_id]?.attempts ?? 0;
        const error = `${MAX_PER_SUBJECT} later events of its subject wait`;
        drops.push({ webhook, subject, event, attempts, error });
      }
    }
    return { ...next, events: next.events.slice(-MAX_PER_SUBJECT) };
  }
}
