/** Observes this node's sandboxes. */
import {
  observeSandbox,
  type Observation,
  type ChangeEvent,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { Channel } from "./channel.ts";
import { inSlices } from "./retry.ts";
import type { WebhookDeps } from "./ports.ts";

export interface SandboxWatchDeps extends WebhookDeps {
  readonly sandboxes: { list(): readonly SandboxInfo[]; ended(): readonly SandboxInfo[] };
}

export class SandboxWatch {
  readonly #deps: SandboxWatchDeps;
  readonly #channel: Channel;
  #isWatching = false;

  constructor(deps: SandboxWatchDeps, channel: Channel) {
    this.#deps = deps;
    this.#channel = channel;
  }

  get isWatching(): boolean {
    return this.#isWatching;
  }

  hear({ type, subject, data, node_id }: ChangeEvent): void {
    if (!this.#isWatching || type !== "sandbox") return;
    // Each node reports its own sandboxes, and the ends of those that it has found lost.
    const last = data["last"] as SandboxInfo | undefined;
    if (last !== undefined) this.#channel.recorder.observe(subject, this.#observe(last), true);
    else if (node_id !== undefined) return;
    const hasLeft = data["moved_to"] !== undefined;
    const isGone = hasLeft || data["deleted"] === true;
    const info = isGone ? { ...data, status: "DELETED" as const } : data;
    // A move is neither an end on the one node nor a start on the other.
    const isSilent = hasLeft || data["arrived"] === true;
    this.#channel.recorder.observe(subject, this.#observe(info), isSilent);
  }

  /**
   * Observes what has changed while this node was not watching. Call it at the start, and when a
   * webhook has changed.
   */
  catchUp(): void {
    const { webhooks, sandboxes } = this.#deps;
    const { outboxes, recorder } = this.#channel;
    const since = webhooks.findSandboxesSince();
    const wasWatching = this.#isWatching;
    this.#isWatching = since !== undefined;
    if (since === undefined || wasWatching) return;
    const gone = new Set(outboxes.subjects());
    for (const info of sandboxes.list()) {
      const { sandbox_id: id } = info;
      const isReported = info.created_at < since || info.moved_from !== undefined;
      recorder.observe(id, this.#observe(info), isReported && outboxes.get(id).state === undefined);
      gone.delete(id);
    }
    const ended = new Map(sandboxes.ended().map((info) => [info.sandbox_id, info]));
    for (const id of gone) {
      recorder.observe(id, observeSandbox(ended.get(id) ?? { status: "DELETED" }));
    }
  }

  #observe(info: Partial<SandboxInfo>): Observation {
    return observeSandbox(info, this.#deps.webhooks.wantsTimeouts());
  }

  /** Removes the events of removed webhooks, and the states when no webhook wants them. */
  async sweep(subjects = this.#channel.outboxes.subjects()): Promise<void> {
    const { outboxes } = this.#channel;
    await inSlices(this.#deps, subjects, (subject) =>
      outboxes.update(subject, (outbox) => {
        const rest = this.#channel.withoutRemoved(outbox);
        return this.#isWatching || rest.state === undefined ? rest : { ...rest, state: undefined };
      }),
    );
  }
}
