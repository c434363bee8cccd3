/** The flow of an attachment's input and output on the host. */
import { ATTACHMENT } from "../commands/attachment-limits.ts";
import type { AttachmentEvent, GuestProcess, OutputReader, ProcessEnd } from "./guest-access.ts";

/** Adds the progress of the input to the output. */
export class AttachmentEvents implements OutputReader<AttachmentEvent> {
  readonly #output: OutputReader;
  #taken: number;
  #reported: number;
  #next: { readonly result: ReturnType<OutputReader["next"]>; isSettled: boolean } | undefined;
  #wake = (): void => undefined;

  constructor(output: OutputReader, taken: number) {
    this.#output = output;
    this.#taken = this.#reported = taken;
  }

  noteTaken = (bytes: number): void => {
    this.#taken += bytes;
    this.#wake();
  };

  async next(): Promise<IteratorResult<AttachmentEvent, ProcessEnd>> {
    const next = (this.#next ??= this.#readOutput());
    while (!next.isSettled && this.#taken === this.#reported)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    if (this.#taken > this.#reported)
      return { done: false, value: { from: "input", taken: (this.#reported = this.#taken) } };
    this.#next = undefined;
    return next.result;
  }

  leave = (): void => this.#output.leave();

  #readOutput() {
    const next = { result: this.#output.next(), isSettled: false };
    const settle = (): void => {
      next.isSettled = true;
      this.#wake();
    };
    next.result.then(settle, settle);
    return next;
  }
}

type Input = Pick<GuestProcess, "write" | "endInput">;

/**
 * Takes a window of input without waiting. The client's confirmations come behind its input, and a
 * process may read no more until they have made room for its output.
 */
export function queueInput(target: Input): Input {
  let last = Promise.resolve(true);
  let queuedBytes = 0;
  return {
    write(input) {
      const bytes = new Uint8Array(input);
      queuedBytes += bytes.length;
      last = last.then(() => target.write(bytes)).finally(() => (queuedBytes -= bytes.length));
      return queuedBytes > ATTACHMENT.inputWindowBytes ? last : Promise.resolve(true);
    },
    endInput() {
      if (queuedBytes === 0) target.endInput();
      else void last.then(() => target.endInput());
    },
  };
}
