/** Passes the undelivered events of sandboxes from a leaving node to another node. */
import type { QueuedEvent } from "../../../domain/index.ts";
import type { Channel } from "./channel.ts";

export class WaitingEvents {
  readonly #channel: Channel;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** Reports whether some observation is in no outbox yet. */
  isRecording = (): boolean => this.#channel.recorder.hasPending;

  listSubjects = (): string[] =>
    this.#channel.outboxes.subjects().filter((subject) => this.#list(subject).length > 0);

  /** Removes the subject's events when `send` has resolved. One that is being sent arrives twice. */
  async handOver(
    subject: string,
    send: (events: readonly QueuedEvent[]) => Promise<void>,
  ): Promise<void> {
    const sent = this.#list(subject);
    if (sent.length === 0) return;
    await send(sent);
    await this.#channel.outboxes.update(subject, (outbox) => ({
      ...outbox,
      events: withoutEvents(outbox.events, sent),
    }));
  }

  /** Puts the events before this node's own, which are from after the sandbox's move. */
  async adopt(subject: string, events: readonly QueuedEvent[]): Promise<void> {
    await this.#channel.outboxes.update(subject, (outbox) => ({
      ...outbox,
      events: [...withoutEvents(events, outbox.events), ...outbox.events],
    }));
  }

  #list = (subject: string): readonly QueuedEvent[] =>
    this.#channel.withoutRemoved(this.#channel.outboxes.get(subject)).events;
}

const withoutEvents = (events: readonly QueuedEvent[], others: readonly QueuedEvent[]) =>
  events.filter(({ id }) => !others.some((other) => other.id === id));
