/** The wire format of Protocol Buffers, by field numbers. BuildKit's messages need only two types. */

type Value = number | string | Buffer | Fields;
/** An array is a repeated field, and an object a message. */
export interface Fields {
  readonly [field: number]: Value | Value[] | undefined;
}

const [VARINT, DELIMITED] = [0, 2];
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

function encodeVarint(value: number): Buffer {
  const bytes = [];
  for (; value > 127; value = Math.floor(value / 128)) bytes.push((value % 128) + 128);
  return Buffer.of(...bytes, value);
}

function encodeField(field: number, value: Value): Buffer[] {
  if (typeof value === "number") return [encodeVarint(field * 8 + VARINT), encodeVarint(value)];
  const bytes =
    typeof value === "string" ? Buffer.from(value) : Buffer.isBuffer(value) ? value : encode(value);
  return [encodeVarint(field * 8 + DELIMITED), encodeVarint(bytes.length), bytes];
}

export const encode = (fields: Fields): Buffer =>
  Buffer.concat(
    Object.keys(fields)
      .map(Number)
      .flatMap((field) => {
        const value = fields[field] ?? [];
        return (Array.isArray(value) ? value : [value]).flatMap((one: Value) =>
          encodeField(field, one),
        );
      }),
  );

export const toMapEntries = (map: Readonly<Record<string, string>>): Fields[] =>
  Object.entries(map).map(([key, value]) => ({ 1: key, 2: value }));

export const toTimestamp = (ms: number): Fields => ({
  1: Math.floor(ms / 1_000),
  2: Math.floor(ms % 1_000) * 1e6,
});

/** A missing field has the default of its type. */
export class Message {
  readonly #numbers = new Map<number, number>();
  readonly #parts = new Map<number, Buffer[]>();

  /** @throws RangeError for bytes that are no message */
  constructor(bytes: Buffer) {
    let at = 0;
    const readVarint = (): number => {
      for (let [value, shift] = [0n, 0n]; shift < 70n; shift += 7n) {
        const byte = bytes.readUInt8(at++);
        value |= BigInt(byte & 127) << shift;
        if (byte < 128) return Number(BigInt.asIntN(64, value));
      }
      throw new RangeError("a number in a gRPC message is too long");
    };
    while (at < bytes.length) {
      const tag = readVarint();
      const [field, type] = [tag >>> 3, tag & 7];
      if (type === VARINT) {
        this.#numbers.set(field, readVarint());
        continue;
      }
      const length = type === DELIMITED ? readVarint() : (FIXED_BYTES[type] ?? -1);
      if (length < 0 || at + length > bytes.length)
        throw new RangeError("a gRPC message is damaged");
      const parts = this.#parts.get(field) ?? [];
      parts.push(bytes.subarray(at, (at += length)));
      this.#parts.set(field, parts);
    }
  }

  number(field: number): number {
    return this.#numbers.get(field) ?? 0;
  }

  bytes(field: number): Buffer {
    return this.#parts.get(field)?.at(-1) ?? Buffer.alloc(0);
  }

  text(field: number): string {
    return this.bytes(field).toString();
  }

  messages(field: number): Message[] {
    return (this.#parts.get(field) ?? []).map((bytes) => new Message(bytes));
  }

  map(field: number): Map<string, string> {
    return new Map(this.messages(field).map((entry) => [entry.text(1), entry.text(2)]));
  }
}
