/**
 * Carries FUSE messages between a guest and the client that serves its folder. A guest's program
 * waits for each round trip, so the messages bypass iterators and streams.
 */
import type { GuestMessages } from "../domain/index.ts";
import { createMessageSplitter } from "./frame-splitter.ts";

const RESPONSE_BYTES = { min: 16, max: 65_536 };
/** Twice of what an agent has under way. */
const MAX_QUEUED_BYTES = 8 * 1_048_576;

export type AttachFolder = (onRequest: (request: Uint8Array) => void) => GuestMessages;

export interface RelayClient {
  write(requests: readonly Buffer[]): void;
  /** Bytes that the client has not read yet. */
  queuedBytes(): number;
  pause(): void;
  resume(): void;
}

export class MessageRelay {
  readonly link: GuestMessages;
  readonly #client: RelayClient;
  readonly #reader = createMessageSplitter(RESPONSE_BYTES);
  readonly #requests: Buffer[] = [];

  constructor(attach: AttachFolder, client: RelayClient) {
    this.#client = client;
    this.link = attach((request) => {
      if (this.#requests.push(Buffer.from(request)) === 1) process.nextTick(this.#flush);
    });
  }

  /** Keeps no reference to the bytes. @throws AppError invalid_request */
  passResponses(bytes: Buffer): void {
    const { link } = this;
    for (const response of this.#reader.read(bytes)) link.send(response);
    if (link.backlog() >= MAX_QUEUED_BYTES) link.close();
    else if (link.backlog() > RESPONSE_BYTES.max) {
      this.#client.pause();
      void link.drained().then(() => this.#client.resume());
    }
  }

  readonly #flush = (): void => {
    const requests = this.#requests.splice(0);
    if (this.#client.queuedBytes() > MAX_QUEUED_BYTES) this.link.close();
    else this.#client.write(requests);
  };
}
