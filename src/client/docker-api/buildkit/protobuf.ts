/** The wire format of Protocol Buffers, by field numbers. BuildKit's messages need only two types. */
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { INPUT_LIMITS } from "../../../domain/index.ts";

type Value = number | string | Buffer | Fields;
/** An array is a repeated field, and an object a message. */
export interface Fields {
  readonly [field: number]: Value | Value[] | undefined;
}

function writeValue(writer: BinaryWriter, field: number, value: Value): void {
  if (typeof value === "number") {
    writer.tag(field, WireType.Varint).int64(Math.trunc(value));
    return;
  }
  writer.tag(field, WireType.LengthDelimited);
  if (typeof value === "string") writer.string(value);
  else writer.bytes(Buffer.isBuffer(value) ? value : encode(value));
}

export function encode(fields: Fields): Buffer {
  const writer = new BinaryWriter();
  for (const field of Object.keys(fields).map(Number)) {
    for (const value of [fields[field] ?? []].flat()) writeValue(writer, field, value);
  }
  return Buffer.from(writer.finish());
}

export const toMapEntries = (map: Readonly<Record<string, string>>): Fields[] =>
  Object.entries(map).map(([key, value]) => ({ 1: key, 2: value }));

export const toTimestamp = (ms: number): Fields => ({
  1: Math.floor(ms / 1_000),
  2: Math.floor(ms % 1_000) * 1e6,
});

const asBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer =>
  Buffer.from(buffer, byteOffset, length);

/** A missing field has the default of its type. */
export class Message {
  readonly #numbers = new Map<number, number>();
  readonly #parts = new Map<number, Buffer[]>();

  /** @throws Error for bytes that are no message */
  constructor(bytes: Buffer) {
    const reader = new BinaryReader(bytes);
    const max = INPUT_LIMITS.messageFields;
    for (let count = 1; reader.pos < reader.len; count++) {
      if (count > max) throw new Error(`a gRPC message has more than the limit of ${max} fields`);
      const [field, type] = reader.tag();
      if (type === WireType.Varint) {
        this.#numbers.set(field, Number(reader.int64()));
      } else if (type === WireType.LengthDelimited) {
        const parts = this.#parts.get(field) ?? [];
        parts.push(asBuffer(reader.bytes()));
        this.#parts.set(field, parts);
      } else if (type === WireType.Bit32 || type === WireType.Bit64) {
        reader.skip(type);
      } else {
        throw new Error("a gRPC message is damaged");
      }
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
