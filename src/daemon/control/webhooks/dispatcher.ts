/**
 * Delivers the events of one kind of outboxes to one webhook. Only the first event of each subject
 * is ever sent, and it leaves the outbox after the receiver's response: that is what keeps the
 * order. In a shared outbox a node claims the event by quorum first, so that no other sends it
 * meanwhile.
 */
import {
  WEBHOOK_LIMITS,
  mapEvents,
  retryPauseMs,
  withoutWebhook,
  eventProject,
  hasShareLeft,
  type Outbox,
  type QueuedEvent,
  type Webhook,
  type WebhookFailure,
  type WebhookProgress,
} from "../../../domain/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import { stopAll } from "../../../system/work/work-queues.ts";
import type { History } from "./history.ts";
import { signedPost } from "./message.ts";
import { untilWritten } from "./retry.ts";
import type { Outboxes, PostResult, WebhookDeps } from "./ports.ts";

/** Time after which another node's claim is void: its request has ended, one way or another. */
const CLAIM_MS = WEBHOOK_LIMITS.responseMs + 5_000;
const LOST_CLAIM_MS = 500;
const REQUESTS = 16;

export interface DispatcherDeps extends WebhookDeps {
  readonly outboxes: Outboxes;
  readonly history: History;
}

/** The events of one subject that wait for this webhook. */
interface Line {
  readonly project: string | undefined;
  first: QueuedEvent;
  length: number;
  /** The next attempt, and the state for which it was planned. */
  planned?: { readonly event: QueuedEvent; readonly state: string };
}

export class Dispatcher {
  readonly #deps: DispatcherDeps;
  readonly #id: string;
  readonly #lines = new Map<string, Line>();
  /** Subjects with an attempt that runs. */
  readonly #busy = new Set<string>();
  // Separate, so that events at which the receiver hangs don't use up the requests of the others.
  readonly #firstAttempts: WorkQueue;
  readonly #retries: WorkQueue;
  #pending = 0;
  readonly #pendingByProject = new Map<string | undefined, number>();
  #isStopped = false;

  constructor(deps: DispatcherDeps, webhookId: string) {
    this.#deps = deps;
    this.#id = webhookId;
    const kind = {
      concurrency: REQUESTS,
      findProject: (subject: string) => this.#lines.get(subject)?.project,
      run: (subject: string) => this.#run(subject),
    };
    this.#firstAttempts = deps.queues.start({ ...kind, name: "webhook-deliveries" });
    this.#retries = deps.queues.start({ ...kind, name: "webhook-retries" });
  }

  /** Reports whether one more event of the project may wait. */
  hasCapacity(project: string | undefined): boolean {
    const own = this.#pendingByProject.get(project) ?? 0;
    return hasShareLeft(WEBHOOK_LIMITS.pending, own, this.#pending);
  }

  #countPending(project: string | undefined, change: number): void {
    const own = (this.#pendingByProject.get(project) ?? 0) + change;
    if (own === 0) this.#pendingByProject.delete(project);
    else this.#pendingByProject.set(project, own);
    this.#pending += change;
  }

  /** Plans the subject's next attempt. Call it whenever its outbox or the webhook has changed. */
  plan(subject: string, outbox: Outbox, delayMs = 0): void {
    const webhook = this.#webhook();
    if (webhook === undefined) return;
    const events = outbox.events.filter(({ to }) => to.includes(this.#id));
    const [first] = events;
    const known = this.#lines.get(subject);
    if (known !== undefined) this.#countPending(known.project, -known.length);
    if (first === undefined) {
      this.#cancel(subject);
      return void this.#lines.delete(subject);
    }
    const project = eventProject(first.data);
    const line: Line = { ...known, project, first, length: events.length };
    this.#countPending(project, line.length);
    this.#lines.set(subject, line);
    const state = `${this.#stateKey(first)} ${webhook.revision}`;
    if (this.#busy.has(subject) || state === line.planned?.state) return;
    this.#cancel(subject);
    line.planned = { event: first, state };
    const queue = first.failed[this.#id] === undefined ? this.#firstAttempts : this.#retries;
    queue.addAfter(delayMs + this.#waitMs(webhook, subject, first), subject);
  }

  #cancel(subject: string): void {
    this.#firstAttempts.forget(subject);
    this.#retries.forget(subject);
  }

  /** @param maxFailures how many of the latest failures to describe */
  progress(maxFailures: number): WebhookProgress {
    let oldest: string | undefined;
    const failing = [];
    for (const [subject, { first }] of this.#lines) {
      if (oldest === undefined || first.timestamp < oldest) oldest = first.timestamp;
      const failed = first.failed[this.#id];
      if (failed !== undefined) failing.push({ subject, first, failed });
    }
    if (maxFailures > 0) failing.sort((a, b) => b.failed.at_ms - a.failed.at_ms);
    const failures = failing.slice(0, maxFailures).map((delivery): WebhookFailure => {
      const { attempts, error, node_id, at_ms, pause_ms } = delivery.failed;
      return {
        event_id: delivery.first.id,
        type: delivery.first.type,
        subject: delivery.subject,
        state: "retrying",
        attempts,
        error,
        node_id,
        at: new Date(at_ms).toISOString(),
        next_attempt_at: new Date(at_ms + pause_ms).toISOString(),
      };
    });
    const counts = { pending: this.#pending, failing: failing.length, dropped: 0 };
    return { ...counts, oldest_pending_at: oldest, failures };
  }

  /** Begins no more attempts, and resolves when the running ones have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await stopAll([this.#firstAttempts, this.#retries]);
  }

  #webhook(): Webhook | undefined {
    if (this.#isStopped) return undefined;
    return this.#deps.webhooks.find(this.#id);
  }

  /** Returns a text that changes with each claim of the event, and with each attempt at it. */
  #stateKey({ id, failed, claims }: QueuedEvent): string {
    return `${id} ${failed[this.#id]?.attempts ?? 0} ${claims[this.#id]?.id ?? ""}`;
  }

  /** Reports whether the event is still its subject's next one, and no node has touched it. */
  #isNext(outbox: Outbox, event: QueuedEvent): boolean {
    const first = outbox.events.find(({ to }) => to.includes(this.#id));
    return first !== undefined && this.#stateKey(first) === this.#stateKey(event);
  }

  #waitMs(webhook: Webhook, subject: string, event: QueuedEvent): number {
    const { outboxes, clock, nodeId } = this.#deps;
    const [claim, failed] = [event.claims[this.#id], event.failed[this.#id]];
    // Attempts go round the nodes, because one of them may be unable to reach the receiver.
    const turnMs = outboxes.turnMs(subject, failed?.attempts);
    if (claim !== undefined) return claim.node_id === nodeId ? 0 : CLAIM_MS + turnMs;
    if (failed === undefined || failed.revision < webhook.revision) return turnMs;
    // Bounded on both sides, because the time may be from another clock.
    const passedMs = Math.min(Math.max(0, clock.now() - failed.at_ms), failed.pause_ms);
    return failed.pause_ms - passedMs + turnMs;
  }

  /** Fails only if the event cannot be claimed. A receiver's failures are stored in the outbox. */
  async #run(subject: string): Promise<void> {
    const event = this.#lines.get(subject)?.planned?.event;
    if (this.#busy.has(subject)) return;
    this.#busy.add(subject);
    const isSent = await this.#attempt(subject, event).finally(() => this.#busy.delete(subject));
    delete this.#lines.get(subject)?.planned;
    this.plan(subject, this.#deps.outboxes.get(subject), isSent ? 0 : LOST_CLAIM_MS);
  }

  /** @returns false if the event was not this node's to send */
  async #attempt(subject: string, planned: QueuedEvent | undefined): Promise<boolean> {
    const { outboxes, post, clock, meter } = this.#deps;
    const webhook = this.#webhook();
    if (!webhook || !planned || !this.#isNext(outboxes.get(subject), planned)) return false;
    const event = outboxes.isShared ? await this.#claim(subject, planned) : planned;
    if (event === undefined) return false;
    const result = await post(signedPost(webhook, subject, event, clock.now()));
    // The daemon's shutdown may have aborted the request, which must not count against the event.
    if (result.error !== undefined && this.#isStopped) return false;
    meter.attempted(webhook.name, result.error === undefined ? "delivered" : "failed");
    await this.#settle(webhook, subject, event, result);
    return true;
  }

  /** Returns the event with this node's claim, or undefined if another node was quicker. */
  async #claim(subject: string, event: QueuedEvent): Promise<QueuedEvent | undefined> {
    const claim = { id: this.#deps.random.uuid(), node_id: this.#deps.nodeId };
    const { events } = await this.#change(subject, event, (event) => ({
      ...event,
      claims: { ...event.claims, [this.#id]: claim },
    }));
    return events.find(({ claims }) => claims[this.#id]?.id === claim.id);
  }

  async #settle(webhook: Webhook, subject: string, event: QueuedEvent, result: PostResult) {
    const deps = this.#deps;
    const { error, retryAfterMs } = result;
    const attempts = (event.failed[this.#id]?.attempts ?? 0) + 1;
    const write = (change: (event: QueuedEvent) => QueuedEvent) =>
      untilWritten(deps, () => this.#change(subject, event, change));
    if (error === undefined || attempts >= webhook.attempts) {
      if (error === undefined) deps.history.delivered(webhook);
      else deps.history.dropped("attempts", { webhook, subject, event, attempts, error });
      return write((event) => withoutWebhook(event, this.#id));
    }
    const fields = { webhook: webhook.name, event_id: event.id, subject, attempts, error };
    deps.log[attempts === 1 ? "warn" : "debug"]("a webhook did not accept an event", fields);
    const [byte = 0] = deps.random.bytes(1);
    const failed = {
      attempts,
      error,
      node_id: deps.nodeId,
      revision: webhook.revision,
      at_ms: deps.clock.now(),
      pause_ms: retryPauseMs(attempts, byte / 255, retryAfterMs),
    };
    return write((event) => {
      const { [this.#id]: _claim, ...claims } = event.claims;
      return { ...event, claims, failed: { ...event.failed, [this.#id]: failed } };
    });
  }

  /** Changes the event, unless another node has taken it over. */
  #change(subject: string, event: QueuedEvent, change: (event: QueuedEvent) => QueuedEvent) {
    return this.#deps.outboxes.update(subject, (outbox) =>
      this.#isNext(outbox, event)
        ? mapEvents(outbox, (other) => (other.id === event.id ? change(other) : other))
        : outbox,
    );
  }
}
