/** Connections between members that carry raw bytes, for streams of unlimited duration. */
import { Duplex } from "node:stream";
import type { Stream, StreamMessageEvent } from "@libp2p/interface";
import { AppError } from "../../domain/index.ts";
import type { PeerId, Pipes } from "../ports/ports.ts";
import { asError } from "./frames.ts";
import { send } from "./send.ts";

const PART_BYTES = 4 * 1024 * 1024;
/** Pipes that one member may have open here. */
const MAX_PIPES = 1_000;

class Pipe extends Duplex {
  readonly #stream: Stream;
  #isFull = false;
  #isResuming = false;

  constructor(stream: Stream) {
    super({ allowHalfOpen: true });
    this.#stream = stream;
    stream.addEventListener("message", ({ data }: StreamMessageEvent) => {
      const bytes = data instanceof Uint8Array ? data : data.subarray();
      this.#isFull = !this.push(bytes);
      if (!this.#isResuming) this.#pauseIfFull();
    });
    // Not `remoteCloseWrite`, which comes before data that was held back by a pause.
    stream.addEventListener("end", () => this.push(null));
    let isWhole = false;
    stream.addEventListener("remoteCloseWrite", () => (isWhole = true));
    stream.addEventListener("close", ({ error }) => {
      if (error === undefined) return;
      // A writer that is done resets the stream. Its last bytes may still wait here for the reader.
      const isUnread = isWhole && stream.status === "reset" && !this.readableEnded;
      if (isUnread) this.once("end", () => this.destroy());
      else this.destroy(error);
    });
    // The other side's window is smaller, so this is never reached.
    stream.maxReadBufferLength = 4 * PART_BYTES;
  }

  override _read(): void {
    this.#isFull = false;
    if (this.#stream.readStatus !== "paused") return;
    // `resume` delivers bytes and then lets the writer go on, which would undo a pause in between.
    this.#isResuming = true;
    this.#stream.resume();
    this.#isResuming = false;
    this.#pauseIfFull();
  }

  #pauseIfFull(): void {
    // The reader may close the pipe while it is given bytes, and a closed stream would throw.
    if (this.#isFull && this.#stream.readStatus === "readable") this.#stream.pause();
  }

  override _write(bytes: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    send(this.#stream, bytes).then(
      () => done(),
      (error: unknown) => done(asError(error)),
    );
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#stream.close().then(
      () => done(),
      (error: unknown) => done(asError(error)),
    );
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    if (this.#stream.status === "open") this.#stream.abort(error ?? new Error("closed"));
    done(error);
  }
}

export interface PipeDeps {
  readonly open: (peer: PeerId) => Promise<Stream>;
  readonly isMember: (peer: PeerId) => boolean;
}

export class Libp2pPipes implements Pipes {
  readonly #deps: PipeDeps;
  #onPipe: ((pipe: Duplex, from: PeerId) => void) | undefined;

  constructor(deps: PipeDeps) {
    this.#deps = deps;
  }

  async connect(to: PeerId): Promise<Duplex> {
    try {
      return new Pipe(await this.#deps.open(to));
    } catch (cause) {
      if (cause instanceof AppError) throw cause;
      throw new AppError("peer_unreachable", `peer ${to} cannot be reached`, {
        cause,
      });
    }
  }

  accept(onPipe: (pipe: Duplex, from: PeerId) => void): void {
    this.#onPipe = onPipe;
  }

  /** Handler and options for libp2p. */
  readonly handler = [
    (stream: Stream, { remotePeer }: { remotePeer: { toString(): string } }): void => {
      const from = remotePeer.toString();
      if (this.#onPipe === undefined || !this.#deps.isMember(from)) {
        stream.abort(new Error("not a member"));
      } else this.#onPipe(new Pipe(stream), from);
    },
    { maxInboundStreams: MAX_PIPES, maxOutboundStreams: MAX_PIPES },
  ] as const;
}
