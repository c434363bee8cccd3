/** Reads the request body of an attachment: lines of JSON, some of which announce raw bytes. */
import type { ZodType, output } from "zod";
import { AppError } from "../../../domain/index.ts";
import { decodeBody, parseBody } from "../kit/body.ts";

const LINE_FEED = 0x0a;

export class AttachmentBody {
  readonly #chunks: AsyncIterator<Uint8Array, unknown>;
  #rest: Uint8Array = new Uint8Array();

  /** @param chunks each need only be valid until the next is requested */
  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** @returns undefined at the body's end @throws AppError invalid_request, payload_too_large */
  async readLine<S extends ZodType>(schema: S, maxBytes: number): Promise<output<S> | undefined> {
    const parts: Buffer[] = [];
    for (let size = 0, isWhole = false; !isWhole && (await this.#fill());) {
      const end = this.#rest.indexOf(LINE_FEED);
      isWhole = end >= 0;
      const part = this.#take(isWhole ? end + 1 : Infinity);
      size += part.length;
      if (size > maxBytes)
        throw new AppError("payload_too_large", `a line of the request is over ${maxBytes} bytes`);
      parts.push(Buffer.from(part));
    }
    return parts.length === 0 ? undefined : parseBody(decodeBody(Buffer.concat(parts)), schema);
  }

  /** Each part is valid until the next is requested. @throws AppError invalid_request */
  async *readBytes(count: number): AsyncGenerator<Uint8Array, void> {
    for (let left = count; left > 0;) {
      if (!(await this.#fill()))
        throw new AppError(
          "invalid_request",
          `the body lacks ${left} of the announced bytes of input`,
        );
      const part = this.#take(left);
      left -= part.length;
      yield part;
    }
  }

  #take(most: number): Uint8Array {
    const part = this.#rest.subarray(0, most);
    this.#rest = this.#rest.subarray(part.length);
    return part;
  }

  async #fill(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#rest = next.value;
    }
    return true;
  }
}
