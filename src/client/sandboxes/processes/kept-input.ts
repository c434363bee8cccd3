/** Keeps a process's input until the process has it, and sends the rest again over a new connection. */
import { ATTACHMENT } from "../../../domain/core.ts";
import type { ProcessConnection } from "./connection.ts";

const PART_BYTES = 65_536;

type Receiver = Pick<ProcessConnection, "sendInput" | "send">;

export class KeptInput {
  #sent: Buffer[] = [];
  #unsent: Buffer[] = [];
  /** Positions in the input: `taken <= sent <= written`. */
  readonly #bytes = { taken: 0, sent: 0, written: 0 };
  #end: "wanted" | "sent" | undefined;
  #receiver: Receiver | undefined;
  #isClosed = false;
  #waiting: (() => void)[] = [];

  get isUsed(): boolean {
    return this.#bytes.written > 0;
  }

  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  /** Copies the bytes, and resolves when there is capacity for more. */
  async write(bytes: Uint8Array): Promise<void> {
    if (this.#isClosed) return;
    for (let from = 0; from < bytes.length; from += PART_BYTES)
      this.#unsent.push(Buffer.from(bytes.subarray(from, from + PART_BYTES)));
    const end = (this.#bytes.written += bytes.length);
    this.#send();
    await this.#awaitTaken(end - ATTACHMENT.inputWindowBytes);
  }

  end(): void {
    this.#end ??= "wanted";
    this.#send();
  }

  get takenBytes(): number {
    return this.#bytes.taken;
  }

  /** Resolves with true when the process has all input, and with false if it cannot get more. */
  async flushed(): Promise<boolean> {
    const { written } = this.#bytes;
    await this.#awaitTaken(written);
    return this.#bytes.taken >= written;
  }

  /** @returns false if the process reports a position that it cannot have */
  confirm(taken: number): boolean {
    if (taken < this.#bytes.taken || taken > this.#bytes.sent) return false;
    let left = taken - this.#bytes.taken;
    for (let part; left > 0 && (part = this.#sent.shift()); left -= part.length)
      if (part.length > left) this.#sent.unshift(part.subarray(left));
    this.#bytes.taken = taken;
    this.#send();
    this.#notify();
    return true;
  }

  /** Sends everything that is not confirmed. Without a receiver, the input waits. */
  connect(receiver: Receiver | undefined): void {
    this.#receiver = receiver;
    if (receiver === undefined) return;
    this.#unsent = [...this.#sent.splice(0), ...this.#unsent];
    this.#bytes.sent = this.#bytes.taken;
    this.#end &&= "wanted";
    this.#send();
  }

  close(): void {
    this.#isClosed = true;
    this.#receiver = undefined;
    [this.#sent, this.#unsent] = [[], []];
    this.#notify();
  }

  #send(): void {
    if (this.#receiver === undefined) return;
    const limit = this.#bytes.taken + ATTACHMENT.inputWindowBytes;
    for (let part; (part = this.#unsent[0]); this.#unsent.shift()) {
      if (this.#bytes.sent + part.length > limit) return;
      this.#bytes.sent += part.length;
      this.#sent.push(part);
      this.#receiver.sendInput(part);
    }
    if (this.#end !== "wanted") return;
    this.#end = "sent";
    this.#receiver.send({ stdin_end: true });
  }

  async #awaitTaken(position: number): Promise<void> {
    while (!this.#isClosed && this.#bytes.taken < position)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  #notify(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
