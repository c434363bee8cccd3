/**
 * The requesting side of data channels, in their thread: verifies and writes chunks as they arrive.
 */
import { connect, type TLSSocket } from "node:tls";
import { lookUpAddresses } from "../../system/tcp.ts";
import { inflateChunk, zlibCompressor } from "./compression.ts";
import {
  RESPONSE,
  FAILURE,
  REQUEST,
  createChannelSplitter,
  decodeFrame,
  frameHead,
  type Frame,
} from "./frames.ts";
import type { ChunkTable, Fetched, Invitation, Outcome } from "./messages.ts";
import type { Sink } from "./sinks.ts";
import { IDLE_MS, TLS } from "./tls.ts";

const CONNECT_MS = 3_000;
const READ_BYTES = 64 * 1024;
/** Enough for a few chunks. A data channel is closed when its peer announces more. */
const MAX_RESPONSE_BYTES = 16 * 1024 * 1024;

export class ChannelFault extends Error {}

/** The peer's error response, still encoded. */
class PeerError extends Error {
  readonly body: Uint8Array;

  constructor(body: Uint8Array) {
    super("the peer refused");
    this.body = body;
  }
}

interface PendingRequest {
  readonly sink: Sink;
  readonly requested: ReadonlySet<number> | undefined;
  readonly resolve: (fetched: Fetched) => void;
  readonly reject: (error: Error) => void;
}

const listMessages = (error: Error): string[] =>
  error instanceof AggregateError
    ? (error.errors as Error[]).flatMap(listMessages)
    : [error.message];

/** Connects to the first host that proves to know the key. @throws ChannelFault */
async function dial(
  { hosts, port, id, key }: Invitation,
  channel: DataChannel,
): Promise<TLSSocket> {
  const psk = Buffer.from(key, "hex");
  const sockets: TLSSocket[] = [];
  let isOver = false;
  const attempt = (host: string) =>
    new Promise<TLSSocket>((resolve, reject) => {
      const options = {
        host,
        port,
        ...TLS,
        pskCallback: () => ({ psk, identity: id }),
        // There are no certificates: only the node that issued the key can know it.
        checkServerIdentity: () => undefined,
        onread: {
          buffer: Buffer.allocUnsafeSlow(READ_BYTES),
          callback: (length: number, buffer: Uint8Array) =>
            channel.read(buffer.subarray(0, length)),
        },
      };
      // `onread` reads everything into one buffer. It needs a socket that TLS opens itself.
      const socket = connect(options);
      sockets.push(socket);
      socket.setTimeout(CONNECT_MS, () => socket.destroy(new Error("no response")));
      socket.once("secureConnect", () => resolve(socket));
      socket.on("error", reject);
      socket.once("close", () => reject(new Error("closed")));
    });
  const attempts = hosts.map(async (host) => {
    const addresses = await lookUpAddresses(host);
    return Promise.any(isOver ? [] : addresses.map(attempt));
  });
  try {
    const winner = await Promise.any(attempts);
    isOver = true;
    for (const socket of sockets) if (socket !== winner) socket.destroy();
    return winner;
  } catch (cause) {
    const said = [...new Set(listMessages(cause as Error))].join("; ");
    throw new ChannelFault(`no data channel to ${hosts.join(", ")} port ${port}: ${said}`, {
      cause,
    });
  }
}

export class DataChannel {
  readonly #frames = createChannelSplitter(MAX_RESPONSE_BYTES);
  readonly #waiting = new Map<number, PendingRequest>();
  #socket: TLSSocket | undefined;
  #next = 1;

  /** @throws ChannelFault */
  async open(invitation: Invitation, onClose: () => void): Promise<void> {
    const socket = await dial(invitation, this);
    this.#socket = socket;
    socket.setNoDelay(true);
    // Closes the data channel when there are no more requests, or no more responses.
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    socket.on("error", () => undefined);
    socket.once("close", () => {
      for (const { reject } of this.#waiting.values())
        reject(new ChannelFault("the data channel was closed"));
      this.#waiting.clear();
      onClose();
    });
  }

  close(): void {
    this.#socket?.destroy();
  }

  /** @throws ChannelFault, Refusal, DiskFault */
  fetch(body: Uint8Array, sink: Sink, requested: readonly number[] | undefined): Promise<Fetched> {
    return new Promise((resolve, reject) => {
      const socket = this.#socket;
      if (socket === undefined || socket.destroyed)
        return reject(new ChannelFault("the data channel is closed"));
      const number = this.#next++ >>> 0;
      this.#waiting.set(number, {
        sink,
        requested: requested && new Set(requested),
        resolve,
        reject,
      });
      socket.write(Buffer.concat([frameHead(REQUEST, number, body.length), body]));
    });
  }

  read(bytes: Uint8Array): boolean {
    try {
      for (const frame of this.#frames.read(bytes)) {
        // The socket reads into the same memory again, while the chunks are still being stored.
        this.#hear(decodeFrame(frame.buffer === bytes.buffer ? Buffer.from(frame) : frame));
      }
    } catch {
      this.close();
    }
    return true;
  }

  #hear({ kind, number, body }: Frame): void {
    const waiting = this.#waiting.get(number);
    if (waiting === undefined) return;
    this.#waiting.delete(number);
    if (kind === FAILURE) waiting.reject(new PeerError(Uint8Array.from(body)));
    else if (kind === RESPONSE) take(body, waiting).then(waiting.resolve, waiting.reject);
  }
}

/** Reads a message of swarm/messages.ts: the length of the head, the head, the chunks it lists. */
export async function take(
  response: Buffer,
  { sink, requested }: Pick<PendingRequest, "sink" | "requested">,
): Promise<Fetched> {
  const headBytes = response.length < 4 ? response.length : 4 + response.readUInt32LE(0);
  const head = Uint8Array.from(response.subarray(0, headBytes));
  let at = headBytes;
  const chunks = parseChunkTable(response.subarray(4, headBytes)).map(
    ([index, length, deflated]) => {
      const sent = response.subarray(at, at + length);
      at += length;
      return { index, sent, deflated };
    },
  );
  const outcomes = await Promise.all(
    chunks.map(async ({ index, sent, deflated }): Promise<Outcome> => {
      const length = sink.chunkLength(index);
      if (length === 0 || requested?.has(index) === false) return "unrequested";
      const chunk = deflated ? await inflateChunk(zlibCompressor, sent, length) : sent;
      return chunk === undefined ? "wrong" : sink.put(index, chunk);
    }),
  );
  return { head, outcomes };
}

/** An invalid table counts as empty: the main thread checks the whole head against its schema. */
function parseChunkTable(head: Buffer): ChunkTable {
  try {
    const { chunks } = JSON.parse(head.toString("utf8")) as { chunks?: unknown };
    const isRow = (row: unknown): row is [number, number, boolean] =>
      Array.isArray(row) && Number.isInteger(row[0]) && Number.isInteger(row[1]) && row[1] >= 0;
    return Array.isArray(chunks) && chunks.every(isRow) ? chunks : [];
  } catch {
    return [];
  }
}
