/** A request's body of bytes, which may have to serve several attempts. */
import { Readable, pipeline, type Writable } from "node:stream";
import { AppError, isAppError } from "../../domain/core.ts";

async function* reportFailure(
  source: AsyncIterable<Uint8Array>,
  report: (error: unknown) => void,
): AsyncGenerator<Uint8Array> {
  try {
    yield* source;
  } catch (error) {
    report(error);
    throw error;
  }
}

export class RequestBody {
  readonly #source: Uint8Array | AsyncIterable<Uint8Array>;
  #isConsumed = false;

  constructor(source: Uint8Array | AsyncIterable<Uint8Array>) {
    this.#source = source;
    // `send` reports an error that occurs while the request waits for its connection.
    if (source instanceof Readable) source.on("error", () => undefined);
  }

  get isStream(): boolean {
    return !(this.#source instanceof Uint8Array);
  }

  /** A stream can be read only once. */
  get isConsumed(): boolean {
    return this.#isConsumed;
  }

  /** @param onFailure gets an error of the source. The sink is then destroyed, never ended. */
  send(sink: Writable, onFailure: (error: AppError) => void): void {
    const source = this.#source;
    if (source instanceof Uint8Array) return void sink.end(source);
    this.#isConsumed = true;
    // The pipeline also passes the sink's errors to the source.
    let isSinkOpen = !sink.destroyed;
    for (const event of ["error", "close"]) sink.once(event, () => (isSinkOpen = false));
    const report = (cause: unknown): void => {
      if (!isSinkOpen) return;
      const text = "cannot read the data to send";
      onFailure(isAppError(cause) ? cause : new AppError("invalid_request", text, { cause }));
    };
    if (source instanceof Readable && source.errored !== null) report(source.errored);
    const watched =
      source instanceof Readable ? source.once("error", report) : reportFailure(source, report);
    pipeline(watched, sink, (error) => {
      if (error) sink.destroy();
    });
  }

  /** Releases a stream that no attempt has read. */
  discard(): void {
    if (!this.#isConsumed && this.#source instanceof Readable) this.#source.destroy();
  }
}
