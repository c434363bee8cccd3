/** A connection to a port of a sandbox as Node.js's HTTP client takes it. */
import { Duplex } from "node:stream";
import type { GuestConnection } from "../../../domain/index.ts";

export class GuestDuplex extends Duplex {
  readonly #connection: GuestConnection;
  readonly #output: AsyncGenerator<Uint8Array, void>;

  constructor(connection: GuestConnection) {
    super({ allowHalfOpen: true });
    this.#connection = connection;
    this.#output = connection.output();
  }

  override _read(): void {
    this.#output.next().then(
      (next) => void this.push(next.done === true ? null : next.value),
      (error: unknown) => void this.destroy(error as Error),
    );
  }

  override _write(bytes: Buffer, _encoding: string, done: (error?: Error | null) => void): void {
    this.#connection.write(bytes).then((isTaken) => {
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
