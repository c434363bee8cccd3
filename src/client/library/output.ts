/** Passes a command's output to its listeners, and keeps it for the result. */
import { StringDecoder } from "node:string_decoder";
import { AppError, invalidField } from "../../domain/core.ts";
import type { OutputOptions, OutputSource } from "./types.ts";

const MAX_OUTPUT_BYTES = 64 * 2 ** 20;
/** Small parts are joined up to this size, so that their number stays bounded. */
const PART_BYTES = 4_096;

const isContinuationByte = (byte = 0): boolean => (byte & 0xc0) === 0x80;

/** The kept end of one stream. */
class KeptBytes {
  size = 0;
  isTruncated = false;
  readonly #parts: Buffer[] = [];

  add(bytes: Buffer): void {
    const isShort = (this.#parts.at(-1)?.length ?? PART_BYTES) < PART_BYTES;
    this.#parts.push(isShort ? Buffer.concat([...this.#parts.splice(-1), bytes]) : bytes);
    this.size += bytes.length;
  }

  keepLast(size: number): void {
    while (this.size > size) {
      const first = this.#parts.shift() as Buffer;
      const rest = first.subarray(this.size - size);
      if (rest.length > 0) this.#parts.unshift(rest);
      this.size -= first.length - rest.length;
      this.isTruncated = true;
    }
  }

  toString(): string {
    const bytes = Buffer.concat(this.#parts);
    let start = 0;
    while (this.isTruncated && start < 3 && isContinuationByte(bytes[start])) start++;
    return bytes.toString("utf8", start);
  }
}

export class CommandOutput {
  readonly #options: OutputOptions;
  readonly #maxBytes: number;
  readonly #atLimit: "fail" | "truncate";
  readonly #kept = { stdout: new KeptBytes(), stderr: new KeptBytes() };
  readonly #decoders = { stdout: new StringDecoder(), stderr: new StringDecoder() };

  constructor(options: OutputOptions, atLimit: "fail" | "truncate") {
    this.#options = options;
    this.#atLimit = atLimit;
    this.#maxBytes = Math.floor(options.maxOutputBytes ?? MAX_OUTPUT_BYTES);
    if (this.#maxBytes < 0) throw invalidField("/maxOutputBytes", "must be at least 0");
  }

  get isTruncated(): boolean {
    return this.#kept.stdout.isTruncated || this.#kept.stderr.isTruncated;
  }

  /** @throws AppError payload_too_large; a listener's error */
  async write(source: OutputSource, bytes: Buffer): Promise<void> {
    const { onStdout, onStderr, onText } = this.#options;
    const text = onText === undefined ? "" : this.#decoders[source].write(bytes);
    const onBytes = source === "stdout" ? onStdout : onStderr;
    if (onBytes === undefined) this.#keep(source, bytes);
    else await onBytes(bytes);
    if (text !== "") await onText?.(text, source);
  }

  /** Passes on an incomplete last character. */
  async end(): Promise<void> {
    for (const source of ["stdout", "stderr"] as const) {
      const text = this.#decoders[source].end();
      if (text !== "") await this.#options.onText?.(text, source);
    }
  }

  read(source: OutputSource): string {
    return this.#kept[source].toString();
  }

  #keep(source: OutputSource, bytes: Buffer): void {
    this.#kept[source].add(bytes);
    if (this.#atLimit === "truncate") this.#kept[source].keepLast(this.#maxBytes);
    else if (this.#kept.stdout.size + this.#kept.stderr.size > this.#maxBytes) {
      const advice = "raise maxOutputBytes, or use onStdout and onStderr";
      const text = `the command wrote more than ${this.#maxBytes} bytes: ${advice}`;
      throw new AppError("payload_too_large", text);
    }
  }
}
