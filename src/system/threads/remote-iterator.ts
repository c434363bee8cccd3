/** Reads an asynchronous iterable of another thread, at the pace of its reader. */
import type { Writable } from "node:stream";
import { finished, pipeline } from "node:stream/promises";
import { limitLength } from "../limit-length.ts";
import { BorrowedConnection, type DirectSource, type LentConnection } from "./lent-connection.ts";
import type { Remote } from "./remote.ts";

type Step = IteratorResult<unknown, unknown>;

export class ServedIterable {
  readonly #iterable: AsyncIterable<unknown>;
  #iterator: AsyncIterator<unknown, unknown> | undefined;
  #body: Writable | undefined;

  constructor(iterable: AsyncIterable<unknown>) {
    this.#iterable = iterable;
  }

  next(): Promise<Step> {
    return this.#open().next();
  }

  /** Only for an iterable of bytes that belong to their reader. */
  async writeTo(connection: LentConnection, length: number | undefined): Promise<void> {
    const bytes = { [Symbol.asyncIterator]: () => this.#open() as AsyncIterator<Uint8Array> };
    const body = (this.#body = new BorrowedConnection(connection));
    // A failure destroys the body. The connection must not wait for a source that is silent.
    pipeline(length === undefined ? bytes : limitLength(bytes, length), body).catch(
      () => undefined,
    );
    await finished(body);
  }

  async return(): Promise<void> {
    this.#body?.destroy();
    await this.#open().return?.();
  }

  #open(): AsyncIterator<unknown, unknown> {
    return (this.#iterator ??= this.#iterable[Symbol.asyncIterator]());
  }
}

/** Not a generator function, whose `return` would wait for a pending `next`. */
export class RemoteIterator
  implements AsyncIterableIterator<unknown>, DirectSource<number | undefined>
{
  #source: Remote<ServedIterable> | undefined;
  readonly #onEnd: () => void;

  /** @param onEnd called once, when the source is no longer needed */
  constructor(source: Remote<ServedIterable>, onEnd: () => void) {
    this.#source = source;
    this.#onEnd = onEnd;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<Step> {
    try {
      const step = (await this.#source?.next()) ?? { done: true, value: undefined };
      if (step.done === true) this.#end();
      return step;
    } catch (error) {
      this.#end();
      throw error;
    }
  }

  /** Lets the other thread write the remaining bytes. @param length that the response has promised */
  async writeTo(connection: LentConnection, length: number | undefined): Promise<void> {
    if (this.#source === undefined) throw new Error("the reader has left");
    await this.#source.writeTo(connection, length);
    this.#end();
  }

  async return(value?: unknown): Promise<Step> {
    const ending = this.#source?.return();
    this.#end();
    // The reader has left, so a source that was lost with its thread does not concern it.
    await ending?.catch(() => undefined);
    return { done: true, value };
  }

  async throw(error: unknown): Promise<never> {
    await this.return();
    throw error;
  }

  #end(): void {
    if (this.#source !== undefined) this.#onEnd();
    this.#source = undefined;
  }
}
