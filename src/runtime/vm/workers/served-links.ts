/** Serves the links of a guest's mounted folders to the main thread, which chooses their ids. */
import type { Clock, GuestLinks, GuestMessages } from "../../../domain/index.ts";
import type { AttachFolder } from "../../../system/message-relay.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import { relayOnConnection } from "./lent-folder.ts";
import { MessageCounters } from "./message-counters.ts";

/** A guest can send faster than the main thread reads. Beyond this it loses its link. */
const MAX_UNREAD_BYTES = 32 * 1024 ** 2;
/** While bytes wait for the guest, their count is updated this often. */
const BACKLOG_MS = 20;

/** The main thread's end of a link. */
export interface LinkEnd {
  readonly id: number;
  readonly counters: SharedArrayBuffer;
  readonly listener: Remote<{ onMessage(message: Uint8Array): void }>;
}

interface Served {
  readonly link: GuestMessages;
  readonly counters: MessageCounters;
  timer?: { cancel(): void } | undefined;
}

type FolderRequest = Parameters<GuestLinks["attachFolder"]>;

export class ServedLinks {
  readonly #links: GuestLinks;
  readonly #clock: Clock;
  readonly #served = new Map<number, Served>();

  constructor(links: GuestLinks, clock: Clock) {
    this.#links = links;
    this.#clock = clock;
  }

  attachFolder(
    { id, listener, ...end }: LinkEnd,
    folder: FolderRequest[0],
    inner: FolderRequest[1],
  ): void {
    const counters = new MessageCounters(end.counters);
    const link = this.#links.attachFolder(folder, inner, (request) => {
      if (counters.unread > MAX_UNREAD_BYTES) return this.close(id);
      counters.onSent("fromGuest", request);
      listener.onMessage.notify(request);
    });
    const served: Served = { link, counters };
    this.#served.set(id, served);
    void link.closed.then(() => {
      served.timer?.cancel();
      this.#served.delete(id);
    });
  }

  relayFolder(
    descriptor: number,
    folder: FolderRequest[0],
    inner: FolderRequest[1],
    signal: AbortSignal,
  ): Promise<void> {
    const attach: AttachFolder = (onRequest) => this.#links.attachFolder(folder, inner, onRequest);
    return relayOnConnection(descriptor, attach, signal);
  }

  send(id: number, message: Uint8Array): void {
    const served = this.#served.get(id);
    if (served === undefined) return;
    served.link.send(message);
    this.#publishBacklog(served);
    served.counters.onReceived("toGuest", message);
  }

  #publishBacklog(served: Served): void {
    const bytes = served.link.backlog();
    served.counters.setWorkerBacklog(bytes);
    if (bytes === 0) return;
    served.timer ??= this.#clock.after(BACKLOG_MS, () => {
      served.timer = undefined;
      this.#publishBacklog(served);
    });
  }

  async drained(id: number): Promise<void> {
    await this.#served.get(id)?.link.drained();
    const served = this.#served.get(id);
    if (served !== undefined) this.#publishBacklog(served);
  }

  awaitClose = async (id: number): Promise<unknown> => this.#served.get(id)?.link.closed;

  close = (id: number): void => this.#served.get(id)?.link.close();
}
