/**
 * One end of a WebSocket that carries the two bodies of a request (docs/reference/websockets.md).
 * A sender waits for credit, so the connection itself is never blocked: pings also pass while
 * nobody reads a body, and only a peer that is gone stays silent.
 */
import { Writable } from "node:stream";
import type { WebSocket } from "ws";
import type { Clock } from "../domain/index.ts";

export const BODY_PROTOCOL = "templatecenter.v1";
const MAX_MESSAGE_BYTES = 65_536;
export const BODY_SOCKET_OPTIONS = {
  maxPayload: MAX_MESSAGE_BYTES,
  perMessageDeflate: false,
  autoPong: false,
} as const;

/** The window grows only while a body is read, so a refused request holds little memory. */
const WINDOW_BYTES = { first: 262_144, max: 4_194_304 };
const PING_MS = 5_000;
/** A count instead of a time, so that a process that was suspended does not blame its peer. */
const MAX_UNANSWERED_PINGS = 12;

interface ResponseHead {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
}

type ControlMessage = Partial<ResponseHead> & { readonly credit?: number; readonly end?: true };

interface BodyReceiver {
  /** As `Readable.push`: null is the body's end, and false pauses the body until `resume`. */
  push(bytes: Buffer | null): boolean;
  onHead?(head: ResponseHead): void;
  /** The whole body has arrived, although a part may still wait for `resume`. */
  onComplete?(): void;
  onSent?(): void;
  onClose(failure: Error | undefined): void;
}

export class BodySocket {
  /** The body for the peer. Only ending this stream tells the peer that the body is complete. */
  readonly outgoing = new Writable({
    write: (bytes: Buffer, _encoding, done) => this.#sendBytes(bytes, done),
    final: (done) => this.#sendControl({ end: true }, () => done()),
  });
  readonly #socket: WebSocket;
  readonly #receiver: BodyReceiver;
  #failure: Error | undefined;
  #unansweredPings = 0;

  #credit = WINDOW_BYTES.first;
  #continueSending: (() => void) | undefined;

  #window = WINDOW_BYTES.first;
  #peerCredit = WINDOW_BYTES.first;
  #readSinceCredit = 0;
  readonly #unread: { readonly block: Buffer; length: number }[] = [];
  #isPaused = false;
  #incoming: "open" | "complete" | "ended" = "open";

  constructor(socket: WebSocket, clock: Pick<Clock, "after">, receiver: BodyReceiver) {
    this.#socket = socket;
    this.#receiver = receiver;
    socket.on("message", (data: Buffer, isBinary) => {
      this.#unansweredPings = 0;
      if (this.#failure !== undefined) return;
      if (isBinary) this.#receiveBytes(data);
      else this.#receiveControl(data.toString());
    });
    socket.on("error", (error) => this.#fail(error));
    socket.once("close", () => {
      receiver.onClose(this.#failure);
      this.outgoing.destroy();
    });
    this.#keepAlive(clock);
  }

  sendHead(head: ResponseHead): void {
    this.#sendControl(head);
  }

  resume(): void {
    this.#isPaused = false;
    while (!this.#isPaused) {
      const next = this.#unread.shift();
      if (next === undefined) break;
      this.#deliver(next.block.subarray(0, next.length));
    }
    this.#deliverEnd();
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#socket.terminate();
  }

  #keepAlive(clock: Pick<Clock, "after">): void {
    const socket = this.#socket;
    socket.on("pong", () => (this.#unansweredPings = 0));
    socket.on("ping", (data) => {
      this.#unansweredPings = 0;
      // Pongs would pile up for a peer that sends pings and reads nothing.
      if (socket.bufferedAmount === 0) socket.pong(data);
    });
    const ping = (): void => {
      if (this.#unansweredPings++ === MAX_UNANSWERED_PINGS) {
        const seconds = (MAX_UNANSWERED_PINGS * PING_MS) / 1_000;
        return this.#fail(new Error(`no response to pings for ${seconds} s`));
      }
      socket.ping();
      timer = clock.after(PING_MS, ping);
    };
    let timer = clock.after(PING_MS, ping);
    socket.once("close", () => timer.cancel());
  }

  #sendControl(message: ControlMessage, done?: () => void): void {
    this.#socket.send(JSON.stringify(message), done);
  }

  #sendBytes(bytes: Buffer, done: () => void): void {
    if (bytes.length === 0) return done();
    const length = Math.min(bytes.length, this.#credit, MAX_MESSAGE_BYTES);
    const sendRest = () => this.#sendBytes(bytes.subarray(length), done);
    if (length === 0) return void (this.#continueSending = sendRest);
    this.#credit -= length;
    this.#socket.send(bytes.subarray(0, length), (error) => {
      // The socket closes after an error, which destroys `outgoing`.
      if (error) return;
      this.#receiver.onSent?.();
      sendRest();
    });
  }

  #receiveControl(text: string): void {
    let message: ControlMessage;
    try {
      message = (JSON.parse(text) as ControlMessage | null) ?? {};
    } catch (cause) {
      return this.#fail(new Error("a text message is not JSON", { cause }));
    }
    const { status, headers = {}, credit, end } = message;
    if (typeof status === "number") this.#receiver.onHead?.({ status, headers });
    if (credit !== undefined) this.#addCredit(credit);
    if (end === true && this.#incoming === "open") {
      this.#incoming = "complete";
      this.#receiver.onComplete?.();
      this.#deliverEnd();
    }
  }

  #addCredit(bytes: number): void {
    if (!Number.isSafeInteger(bytes) || bytes < 0)
      return this.#fail(new Error("a credit is not a number of bytes"));
    this.#credit += bytes;
    const send = this.#continueSending;
    this.#continueSending = undefined;
    send?.();
  }

  #receiveBytes(bytes: Buffer): void {
    this.#peerCredit -= bytes.length;
    if (this.#peerCredit < 0 || this.#incoming !== "open")
      return this.#fail(new Error("the peer has sent bytes beyond its credit or its body's end"));
    if (!this.#isPaused && bytes.length > 0) return this.#deliver(bytes);
    // Without the copy, a window of tiny messages would take a hundred times its size in memory.
    for (let at = 0; at < bytes.length;) {
      let last = this.#unread.at(-1);
      if (last === undefined || last.length === MAX_MESSAGE_BYTES)
        this.#unread.push((last = { block: Buffer.alloc(MAX_MESSAGE_BYTES), length: 0 }));
      const copied = bytes.copy(last.block, last.length, at);
      last.length += copied;
      at += copied;
    }
  }

  #deliver(bytes: Buffer): void {
    this.#readSinceCredit += bytes.length;
    // The receiver may call `resume` from within `push`.
    this.#isPaused = true;
    if (this.#receiver.push(bytes)) this.#isPaused = false;
    if (this.#readSinceCredit < this.#window / 2 || this.#incoming !== "open") return;
    const growth = Math.min(this.#window, WINDOW_BYTES.max - this.#window);
    const credit = this.#readSinceCredit + growth;
    this.#window += growth;
    this.#peerCredit += credit;
    this.#readSinceCredit = 0;
    this.#sendControl({ credit });
  }

  #deliverEnd(): void {
    if (this.#incoming !== "complete" || this.#unread.length > 0) return;
    this.#incoming = "ended";
    this.#receiver.push(null);
  }
}
