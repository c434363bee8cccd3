/** Finds the values that a guest must not read, and overwrites them. Lengths stay as they are. */

/** Shorter values would be found in responses that do not echo them. */
const MIN_MASKED_LENGTH = 8;
const ASTERISK = 0x2a;
const BASE64_CHARACTER = /[a-z\d+/]/i;
const DELIMITERS = Buffer.from(' "{}[]<>');

/** `before` and `after` count the neighbouring characters that have some bits of the value. */
interface Pattern {
  readonly bytes: Buffer;
  readonly before: number;
  readonly after: number;
}

/** Basic authorization puts a value behind any user name, and so at any of three offsets. */
function listBase64Forms(value: string): [text: string, before: number, after: number][] {
  return [0, 1, 2].map((offset) => {
    const bytes = Buffer.from(" ".repeat(offset) + value, "latin1");
    const [start, end] = [Math.ceil((offset * 4) / 3), Math.floor((bytes.length * 4) / 3)];
    const text = bytes.toString("base64").slice(start, end);
    return [text, Math.sign(offset), Math.sign(bytes.length % 3)];
  });
}

const isControl = (byte: number): boolean => byte < 0x20 || byte > 0x7e;

export class HiddenValues {
  readonly #patterns = new Map<string, Pattern>();
  readonly #onMask: () => void;
  #reach = 0;
  #hasDelimiters = false;

  /** @param onMask called whenever a value is overwritten */
  constructor(onMask: () => void) {
    this.#onMask = onMask;
  }

  get isEmpty(): boolean {
    return this.#patterns.size === 0;
  }

  /** How many bytes before or after one of its bytes a value can extend. */
  get reach(): number {
    return this.#reach;
  }

  /** Hides the value as it is and in base64, each also in URL and JSON encoding. */
  add(value: string): void {
    if (value.length < MIN_MASKED_LENGTH) return;
    for (const [text, before, after] of [[value, 0, 0] as const, ...listBase64Forms(value)]) {
      const quoted = JSON.stringify(text).slice(1, -1);
      for (const form of [text, encodeURIComponent(text), quoted, quoted.replaceAll("/", "\\/")]) {
        if (this.#patterns.has(form)) continue;
        const bytes = Buffer.from(form, "latin1");
        this.#patterns.set(form, { bytes, before, after });
        this.#reach = Math.max(this.#reach, before + bytes.length + after - 1);
        this.#hasDelimiters ||= DELIMITERS.some((byte) => bytes.includes(byte));
      }
    }
  }

  /** @returns the same buffer if it has no value, otherwise a changed copy */
  mask(input: Buffer): Buffer {
    const isBase64 = (at: number) => BASE64_CHARACTER.test(String.fromCharCode(input[at] ?? 0));
    let masked = input;
    for (const { bytes, before, after } of this.#patterns.values()) {
      if (bytes.length > input.length) continue;
      for (let at = input.indexOf(bytes); at >= 0; at = input.indexOf(bytes, at + bytes.length)) {
        if (masked === input) masked = Buffer.from(input);
        const end = at + bytes.length;
        masked.fill(
          ASTERISK,
          isBase64(at - 1) ? at - before : at,
          isBase64(end) ? end + after : end,
        );
      }
    }
    if (masked !== input) this.#onMask();
    return masked;
  }

  maskText(text: string): string {
    const input = Buffer.from(text, "latin1");
    const masked = this.mask(input);
    return masked === input ? text : masked.toString("latin1");
  }

  /** For the name of a header, which arrives in lower case. */
  maskName(name: string): string {
    let masked = name;
    for (const form of this.#patterns.keys())
      if (form.length <= name.length)
        masked = masked.replaceAll(form.toLowerCase(), "*".repeat(form.length));
    if (masked !== name) this.#onMask();
    return masked;
  }

  /**
   * Counts the last bytes with which some value could begin. It must not compare them with the
   * values: a guest sees where its response is divided, and could guess a value byte by byte.
   */
  countLastWord(bytes: Buffer): number {
    const isEnd = (byte: number) =>
      isControl(byte) || (!this.#hasDelimiters && DELIMITERS.includes(byte));
    return bytes.length - 1 - bytes.findLastIndex(isEnd);
  }
}

/** Masks bytes that arrive in parts, and holds back the end of each part. */
export class StreamMask {
  readonly #values: HiddenValues;
  /** The last bytes as they came, with which a value may begin. */
  #prefix: Buffer = Buffer.alloc(0);
  /** The end of that prefix as it will be sent. */
  #held: Buffer = Buffer.alloc(0);

  constructor(values: HiddenValues) {
    this.#values = values;
  }

  get heldBytes(): number {
    return this.#held.length;
  }

  /**
   * @param hold the last word, or always as many bytes as the values reach
   * @returns the bytes that may be sent
   */
  pass(chunk: Buffer, hold: "word" | "reach"): Buffer {
    const values = this.#values;
    const input = this.#prefix.length === 0 ? chunk : Buffer.concat([this.#prefix, chunk]);
    const masked = values.mask(input);
    this.#prefix = Buffer.from(input.subarray(Math.max(0, input.length - values.reach)));
    const output = masked.subarray(input.length - chunk.length - this.#held.length);
    // The held bytes may belong to a value that has begun before the prefix.
    this.#held.forEach((byte, at) => byte === ASTERISK && (output[at] = ASTERISK));
    const count = hold === "word" ? values.countLastWord(this.#prefix) : values.reach;
    const end = Math.max(0, output.length - count);
    this.#held = Buffer.from(output.subarray(end));
    return output.subarray(0, end);
  }

  release(): Buffer {
    const held = this.#held;
    this.#held = Buffer.alloc(0);
    return held;
  }
}
