/**
 * Memory that both threads share. It still identifies the input after the worker has hung or died.
 */
const COUNTERS = ["begun", "accepted", "refused", "nameBytes", "inputBytes"] as const;
const NAME_AT = 4 * COUNTERS.length;
const INPUT_AT = 256;

export class Progress {
  readonly memory: SharedArrayBuffer;
  readonly #counters: Int32Array;
  readonly #bytes: Buffer;

  constructor(memory = new SharedArrayBuffer(8 * 1024 ** 2)) {
    this.memory = memory;
    this.#counters = new Int32Array(memory, 0, COUNTERS.length);
    this.#bytes = Buffer.from(memory);
  }

  get(counter: (typeof COUNTERS)[number]): number {
    return Atomics.load(this.#counters, COUNTERS.indexOf(counter));
  }

  count(counter: "begun" | "accepted" | "refused"): void {
    Atomics.add(this.#counters, COUNTERS.indexOf(counter), 1);
  }

  reset(): void {
    this.#counters.fill(0);
  }

  begin(parser: string, input: Buffer): void {
    const lengths = [this.#bytes.write(parser, NAME_AT), input.copy(this.#bytes, INPUT_AT)];
    this.#counters.set(lengths, COUNTERS.indexOf("nameBytes"));
    this.count("begun");
  }

  /** Returns the parser that was called last, and its input in base64. */
  current(): { parser: string; input: string } {
    return {
      parser: this.#bytes.toString("utf8", NAME_AT, NAME_AT + this.get("nameBytes")),
      input: this.#bytes.toString("base64", INPUT_AT, INPUT_AT + this.get("inputBytes")),
    };
  }
}
