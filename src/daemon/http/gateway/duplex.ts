/** A connection to a port of a sandbox as Node.js's HTTP client takes it. */
import { Duplex } from "node:stream";
import type { GuestConnection } from "../../../domain/index.ts";
import { freeBuffer } from "../../../system/free-buffer.ts";

export class GuestDuplex extends Duplex {
  readonly #connection: GuestConnection;
  readonly #output: AsyncGenerator<Uint8Array, void>;
  #freesChunks = false;
  #lastPushed: Uint8Array | undefined;

  constructor(connection: GuestConnection) {
    super({ allowHalfOpen: true });
    this.#connection = connection;
    this.#output = connection.output();
  }

  /** For a writer that gives its chunks away, and a reader that keeps none. */
  freeUsedChunks(): void {
    this.#freesChunks = true;
  }

  override _read(): void {
    this.#output.next().then(
      (next) => (next.done === true ? void this.push(null) : this.#pushChunk(next.value)),
      (error: unknown) => void this.destroy(error as Error),
    );
  }

  #pushChunk(bytes: Uint8Array): void {
    if (this.#lastPushed !== undefined && this.readableLength === 0) freeBuffer(this.#lastPushed);
    if (this.#freesChunks) this.#lastPushed = bytes;
    this.push(bytes);
  }

  override _write(bytes: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    this.#connection.write(bytes).then((isTaken) => {
      if (this.#freesChunks) freeBuffer(bytes);
      // The port's last response may still be unread.
      if (!isTaken) this.#connection.endInput();
      done();
    }, done);
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#connection.endInput();
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#connection.close();
    done(error);
  }
}
