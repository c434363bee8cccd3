/**
 * The server's side of the Network Block Device protocol (NetworkBlockDevice/nbd, doc/proto.md),
 * without I/O: fixed newstyle negotiation, one read-only export, simple replies. The client is a
 * QEMU, which its guest may have taken over, so every length is bounded.
 */

const NBD_MAGIC = 0x4e42444d41474943n;
const OPTION_MAGIC = 0x49484156454f5054n;
const OPTION_REPLY_MAGIC = 0x3e889045565a9n;
const REQUEST_MAGIC = 0x25609513;
const REPLY_MAGIC = 0x67446698;

const HANDSHAKE = { fixedNewstyle: 1, noZeroes: 2 } as const;
const OPTION = { exportName: 1, abort: 2, info: 6, go: 7 } as const;
const OPTION_REPLY = {
  ack: 1,
  info: 3,
  unsupported: 0x80000001,
  invalid: 0x80000003,
  unknown: 0x80000006,
} as const;
const INFO = { export: 0, blockSize: 3 } as const;
const COMMAND = { read: 0, write: 1, disconnect: 2 } as const;
const EINVAL = 22;
/** "Has flags" and "read-only". */
const EXPORT_FLAGS = 3;

const FLAGS_BYTES = 4;
const OPTION_HEAD_BYTES = 16;
const REQUEST_BYTES = 28;
const REPLY_HEAD_BYTES = 16;
/** An export's name has at most 4,096 bytes. */
const MAX_OPTION_BYTES = 8_192;
/** QEMU sends a handful. */
const MAX_OPTIONS = 64;
export const MAX_READ_BYTES = 4 * 1024 * 1024;
const PREFERRED_READ_BYTES = 4_096;

export interface NbdExport {
  readonly name: string;
  readonly sizeBytes: number;
}

export type NbdEvent =
  | { readonly kind: "send"; readonly bytes: Buffer }
  /** Lies within the export. Reply with `createReply`, in any order. */
  | {
      readonly kind: "read";
      readonly cookie: bigint;
      readonly offset: number;
      readonly length: number;
    }
  /** The last event. `problem` is absent when the client has said that it is done. */
  | { readonly kind: "close"; readonly problem?: string };

/** Creates the head of a reply. The bytes of a successful read follow it. */
export function createReply(cookie: bigint, error = 0): Buffer {
  const reply = Buffer.allocUnsafe(REPLY_HEAD_BYTES);
  reply.writeUInt32BE(REPLY_MAGIC, 0);
  reply.writeUInt32BE(error, 4);
  reply.writeBigUInt64BE(cookie, 8);
  return reply;
}

/** Encodes big-endian numbers, each given with its width in bytes. */
function pack(...fields: readonly (readonly [width: 2 | 4 | 8, value: number | bigint])[]): Buffer {
  const parts = fields.map(([width, value]) => {
    const bytes = Buffer.alloc(8);
    bytes.writeBigUInt64BE(BigInt(value));
    return bytes.subarray(8 - width);
  });
  return Buffer.concat(parts);
}

const optionReply = (option: number, type: number, data: Buffer = Buffer.alloc(0)): Buffer =>
  Buffer.concat([pack([8, OPTION_REPLY_MAGIC], [4, option], [4, type], [4, data.length]), data]);

const send = (...parts: Buffer[]): NbdEvent => ({ kind: "send", bytes: Buffer.concat(parts) });

/** One connection. Call `next` until it returns undefined, and then `push` more bytes. */
export class NbdSession {
  readonly #export: NbdExport;
  #phase: "greeting" | "flags" | "options" | "requests" | "closed" = "greeting";
  #input: Buffer = Buffer.alloc(0);
  #omitsZeroes = false;
  #options = 0;

  constructor(served: NbdExport) {
    this.#export = served;
  }

  push(bytes: Buffer): void {
    if (this.#phase === "closed") return;
    this.#input = this.#input.length === 0 ? bytes : Buffer.concat([this.#input, bytes]);
  }

  next(): NbdEvent | undefined {
    switch (this.#phase) {
      case "greeting": {
        this.#phase = "flags";
        const flags = HANDSHAKE.fixedNewstyle | HANDSHAKE.noZeroes;
        return send(pack([8, NBD_MAGIC], [8, OPTION_MAGIC], [2, flags]));
      }
      case "flags":
        return this.#readFlags();
      case "options":
        return this.#readOption();
      case "requests":
        return this.#readRequest();
      case "closed":
        return undefined;
    }
  }

  #take(length: number): Buffer | undefined {
    if (this.#input.length < length) return undefined;
    const bytes = this.#input.subarray(0, length);
    this.#input = this.#input.subarray(length);
    return bytes;
  }

  #close(problem?: string): NbdEvent {
    this.#phase = "closed";
    return problem === undefined ? { kind: "close" } : { kind: "close", problem };
  }

  #readFlags(): NbdEvent | undefined {
    const flags = this.#take(FLAGS_BYTES)?.readUInt32BE(0);
    if (flags === undefined) return undefined;
    if ((flags & ~HANDSHAKE.noZeroes) !== HANDSHAKE.fixedNewstyle) {
      return this.#close("the client's flags are not supported");
    }
    this.#omitsZeroes = (flags & HANDSHAKE.noZeroes) !== 0;
    this.#phase = "options";
    return this.#readOption();
  }

  #readOption(): NbdEvent | undefined {
    if (this.#input.length < OPTION_HEAD_BYTES) return undefined;
    if (this.#input.readBigUInt64BE(0) !== OPTION_MAGIC) return this.#close("not an option");
    const option = this.#input.readUInt32BE(8);
    const length = this.#input.readUInt32BE(12);
    if (length > MAX_OPTION_BYTES) return this.#close("an option is too long");
    const data = this.#take(OPTION_HEAD_BYTES + length)?.subarray(OPTION_HEAD_BYTES);
    if (data === undefined) return undefined;
    if (++this.#options > MAX_OPTIONS) return this.#close("too many options");
    switch (option) {
      case OPTION.abort:
        return this.#close();
      case OPTION.exportName:
        return this.#openByName(data);
      case OPTION.info:
      case OPTION.go:
        return this.#describe(option, data);
      default:
        return send(optionReply(option, OPTION_REPLY.unsupported));
    }
  }

  #openByName(name: Buffer): NbdEvent {
    if (name.toString("latin1") !== this.#export.name) return this.#close("another disk is wanted");
    this.#phase = "requests";
    const about = pack([8, this.#export.sizeBytes], [2, EXPORT_FLAGS]);
    return send(about, Buffer.alloc(this.#omitsZeroes ? 0 : 124));
  }

  /** @param data the name's length, the name, a count, and as many requests for information */
  #describe(option: number, data: Buffer): NbdEvent {
    const nameEnd = data.length < 4 ? Infinity : 4 + data.readUInt32BE(0);
    const isValid =
      nameEnd + 2 <= data.length && nameEnd + 2 + 2 * data.readUInt16BE(nameEnd) === data.length;
    if (!isValid) return send(optionReply(option, OPTION_REPLY.invalid));
    const { name, sizeBytes } = this.#export;
    if (data.toString("latin1", 4, nameEnd) !== name) {
      return send(optionReply(option, OPTION_REPLY.unknown));
    }
    if (option === OPTION.go) this.#phase = "requests";
    const about = pack([2, INFO.export], [8, sizeBytes], [2, EXPORT_FLAGS]);
    const sizes = pack([2, INFO.blockSize], [4, 1], [4, PREFERRED_READ_BYTES], [4, MAX_READ_BYTES]);
    return send(
      optionReply(option, OPTION_REPLY.info, about),
      optionReply(option, OPTION_REPLY.info, sizes),
      optionReply(option, OPTION_REPLY.ack),
    );
  }

  #readRequest(): NbdEvent | undefined {
    const request = this.#take(REQUEST_BYTES);
    if (request === undefined) return undefined;
    if (request.readUInt32BE(0) !== REQUEST_MAGIC) return this.#close("not a request");
    const command = request.readUInt16BE(6);
    if (command === COMMAND.disconnect) return this.#close();
    // Its data follows, and could not be told from the next request without reading all of it.
    if (command === COMMAND.write) return this.#close("a write to a read-only disk");
    const cookie = request.readBigUInt64BE(8);
    const offset = request.readBigUInt64BE(16);
    const length = request.readUInt32BE(24);
    const isValid =
      command === COMMAND.read &&
      length <= MAX_READ_BYTES &&
      offset + BigInt(length) <= BigInt(this.#export.sizeBytes);
    if (!isValid) return { kind: "send", bytes: createReply(cookie, EINVAL) };
    return { kind: "read", cookie, offset: Number(offset), length };
  }
}
