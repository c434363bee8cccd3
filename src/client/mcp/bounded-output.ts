/** Keeps the beginning and the end of a command's output, so that it fits an agent's context. */

export const MAX_OUTPUT_BYTES = 16_384;
const HALF = MAX_OUTPUT_BYTES / 2;

export class BoundedOutput {
  #kept = Buffer.alloc(0);
  #totalBytes = 0;

  add(bytes: Uint8Array): void {
    this.#totalBytes += bytes.length;
    const all = Buffer.concat([this.#kept, bytes]);
    this.#kept =
      all.length <= MAX_OUTPUT_BYTES
        ? all
        : Buffer.concat([all.subarray(0, HALF), all.subarray(-HALF)]);
  }

  copy(): BoundedOutput {
    const copy = new BoundedOutput();
    copy.#kept = this.#kept;
    copy.#totalBytes = this.#totalBytes;
    return copy;
  }

  toString(): string {
    const omitted = this.#totalBytes - this.#kept.length;
    if (omitted === 0) return this.#kept.toString();
    return `${this.#kept.toString("utf8", 0, HALF)}\n[${omitted} bytes omitted]\n${this.#kept.toString("utf8", HALF)}`;
  }
}
