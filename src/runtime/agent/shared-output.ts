/**
 * The output of a process for any number of readers. The slowest one sets the pace, and without any
 * the output is thrown away.
 */
import type { OutputReader, ProcessEnd, ProcessOutput } from "../../domain/index.ts";
import { toProcessEnd, type GuestStream } from "./guest-stream.ts";

/** Output that may wait for one reader. */
const WAITING_BYTES = 65_536;

class Reader implements OutputReader {
  readonly #onLeave: (reader: Reader) => void;
  readonly #waiting: ProcessOutput[] = [];
  #bytes = 0;
  #end: ProcessEnd | undefined;
  #failure: unknown;
  #wake: (() => void)[] = [];

  constructor(onLeave: (reader: Reader) => void) {
    this.#onLeave = onLeave;
  }

  /** Resolves when there is capacity for more. */
  async take(part: ProcessOutput): Promise<void> {
    this.#waiting.push(part);
    this.#bytes += part.bytes.length;
    this.#notify();
    while (this.#failure === undefined && this.#bytes > WAITING_BYTES) await this.#change();
  }

  finish(end: ProcessEnd): void {
    this.#end = end;
    this.#notify();
  }

  fail(error: unknown): void {
    this.#failure ??= error;
    this.#notify();
  }

  async next(): Promise<IteratorResult<ProcessOutput, ProcessEnd>> {
    for (;;) {
      const value = this.#waiting.shift();
      if (value !== undefined) {
        this.#bytes -= value.bytes.length;
        this.#notify();
        return { value, done: false };
      }
      if (this.#failure !== undefined) throw this.#failure as Error;
      if (this.#end !== undefined) return { value: this.#end, done: true };
      await this.#change();
    }
  }

  leave(): void {
    this.#waiting.length = 0;
    this.fail(new Error("the reader has left"));
    this.#onLeave(this);
  }

  #notify(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#wake.push(resolve));
  }
}

export class SharedOutput {
  readonly #stream: GuestStream;
  readonly #readers = new Set<Reader>();
  readonly #untilPause = new WeakSet<Reader>();
  #isReading = false;
  /** Reports to a reader how the process has ended. */
  #reportExit: ((reader: Reader) => void) | undefined;

  constructor(stream: GuestStream) {
    this.#stream = stream;
    stream.onPause = (error) => {
      for (const reader of this.#readers) {
        if (!this.#untilPause.has(reader)) continue;
        reader.fail(error);
        this.#leave(reader);
      }
    };
  }

  read(untilPause = false): OutputReader {
    const reader = new Reader((reader) => this.#leave(reader));
    if (this.#reportExit !== undefined) {
      this.#reportExit(reader);
      return reader;
    }
    this.#readers.add(reader);
    if (untilPause) this.#untilPause.add(reader);
    if (!this.#isReading) void this.#pass();
    else if (this.#readers.size === 1) this.#stream.hearAgain();
    return reader;
  }

  #leave(reader: Reader): void {
    if (this.#readers.delete(reader) && this.#readers.size === 0) this.#stream.forget();
  }

  async #pass(): Promise<void> {
    this.#isReading = true;
    const output = this.#stream.output();
    try {
      for (;;) {
        const next = await output.next();
        if (next.done === true) {
          const end = toProcessEnd(next.value);
          this.#finish((reader) => reader.finish(end));
          return;
        }
        const { from, bytes } = next.value;
        const part = { from: from === "output" ? "stdout" : "stderr", bytes } as const;
        await Promise.all([...this.#readers].map((reader) => reader.take(part)));
      }
    } catch (error) {
      this.#finish((reader) => reader.fail(error));
    }
  }

  #finish(report: (reader: Reader) => void): void {
    this.#reportExit = report;
    for (const reader of this.#readers) report(reader);
    this.#readers.clear();
  }
}
