/**
 * Separates what the structured clone cannot carry from the plain data of a message. The sender
 * lists these parts by their paths, so that the receiver need not search the data.
 */
import { MessagePort } from "node:worker_threads";
import { isWholeBuffer } from "../free-buffer.ts";

/** Smaller arrays of bytes are cloned with the message, which costs less than a transfer. */
const MIN_TRANSFER_BYTES = 16_384;

type Path = readonly (string | number)[];
export type Transfers = (ArrayBuffer | MessagePort)[];

const moved = new WeakSet<Uint8Array>();

/** Lets the next message take these bytes without a copy. The sender must not use them again. */
export function markMoved(bytes: Uint8Array): void {
  moved.add(bytes);
}

export interface SentValue<Part> {
  readonly data: unknown;
  readonly parts: readonly (readonly [Path, Part | SentBytes])[];
}

interface SentBytes {
  readonly kind: "bytes";
  readonly bytes: Uint8Array;
  readonly isBuffer: boolean;
}

export interface SplitOptions<Part> {
  /** Describes a function, or an object that is neither plain data nor bytes. */
  readonly describe: (value: object, owner: unknown) => Part;
  /** Gets the memory and the ports that the message must transfer. */
  readonly transfers: Transfers;
  /** The sender no longer needs its arrays of bytes, so large ones are not copied. */
  readonly movesBytes?: boolean | undefined;
}

function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return (prototype === Object.prototype || prototype === null) && !(Symbol.asyncIterator in value);
}

/** Their content must be plain data. */
const isCloned = (value: object): boolean =>
  [Map, Set, Date, Int32Array, SharedArrayBuffer, MessagePort].some(
    (type) => value instanceof type,
  );

function toSentBytes(source: Uint8Array, options: SplitOptions<unknown>): SentBytes {
  const isBuffer = Buffer.isBuffer(source);
  if (source.buffer instanceof SharedArrayBuffer) return { kind: "bytes", bytes: source, isBuffer };
  const isLarge = source.length >= MIN_TRANSFER_BYTES;
  // The clone of a view would have the view's whole buffer.
  const mayUse =
    isWholeBuffer(source) && (!isLarge || options.movesBytes === true || moved.has(source));
  const bytes = mayUse ? source : new Uint8Array(source);
  if (isLarge) options.transfers.push(bytes.buffer as ArrayBuffer);
  return { kind: "bytes", bytes, isBuffer };
}

/** Leaves the value unchanged. */
export function splitValue<Part>(value: unknown, options: SplitOptions<Part>): SentValue<Part> {
  const parts: [Path, Part | SentBytes][] = [];
  const path: (string | number)[] = [];
  const visit = (child: unknown, owner: unknown): unknown => {
    if (child === null || (typeof child !== "object" && typeof child !== "function")) return child;
    const isArray = Array.isArray(child);
    if (!isArray && !isPlain(child)) {
      if (child instanceof MessagePort) options.transfers.push(child);
      if (isCloned(child)) return child;
      const isBytes = child instanceof Uint8Array;
      parts.push([
        [...path],
        isBytes ? toSentBytes(child, options) : options.describe(child, owner),
      ]);
      return undefined;
    }
    const fields = child as Record<string | number, unknown>;
    let copy: typeof fields | undefined;
    for (const key of isArray ? child.keys() : Object.keys(child)) {
      path.push(key);
      const [field, sent] = [fields[key], visit(fields[key], child)];
      path.pop();
      if (Object.is(sent, field)) continue;
      copy ??= (isArray ? [...(child as unknown[])] : { ...child }) as typeof fields;
      copy[key] = sent;
    }
    return copy ?? child;
  };
  return { data: visit(value, undefined), parts };
}

export function joinValue<Part extends { readonly kind: string }>(
  { data, parts }: SentValue<Part>,
  create: (part: Part) => unknown,
): unknown {
  const root = { data };
  for (const [path, part] of parts) {
    let [owner, key]: [Record<string | number, unknown>, string | number] = [root, "data"];
    for (const next of path) [owner, key] = [owner[key] as typeof owner, next];
    owner[key] = part.kind === "bytes" ? toBytes(part as SentBytes) : create(part as Part);
  }
  return root.data;
}

const toBytes = ({ bytes, isBuffer }: SentBytes): Uint8Array =>
  isBuffer ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) : bytes;
