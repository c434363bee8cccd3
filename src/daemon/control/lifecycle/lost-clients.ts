/** Holds back a sandbox's idle timeout while a client that has lost its connection may return. */
import { CLIENT_GONE_MS, type Clock } from "../../../domain/index.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";

interface Attachment {
  connections: number;
  readonly endUse: () => void;
  timer?: { cancel(): void };
}

export class LostClients {
  readonly #clock: Pick<Clock, "after">;
  readonly #sandboxes: Pick<Sandboxes, "beginUse">;
  /** By the sandbox's id and the attachment's key. */
  readonly #attachments = new Map<string, Attachment>();

  constructor(clock: Pick<Clock, "after">, sandboxes: Pick<Sandboxes, "beginUse">) {
    this.#clock = clock;
    this.#sandboxes = sandboxes;
  }

  /** Notes a connection of an attachment. @returns the function to call when it has ended */
  connect(sandboxId: string, key: string): (how: { readonly mayReturn: boolean }) => void {
    const id = `${sandboxId} ${key}`;
    const attachment = this.#attachments.get(id) ?? {
      connections: 0,
      endUse: this.#sandboxes.beginUse(sandboxId),
    };
    this.#attachments.set(id, attachment);
    attachment.connections++;
    attachment.timer?.cancel();
    const end = (): void => {
      attachment.endUse();
      if (this.#attachments.get(id) === attachment) this.#attachments.delete(id);
    };
    return ({ mayReturn }) => {
      // A client's new connection may come before the end of its lost connection is noticed.
      const isLast = --attachment.connections === 0;
      if (!mayReturn) end();
      else if (isLast) attachment.timer = this.#clock.after(CLIENT_GONE_MS, end);
    };
  }
}
