/** The serving side of data channels, in their thread: sends chunks from disk to the connection. */
import { createServer, type Server, type TLSSocket } from "node:tls";
import { LRUCache } from "lru-cache";
import { Deflater, zlibCompressor } from "./compression.ts";
import {
  RESPONSE,
  FAILURE,
  REQUEST,
  createChannelSplitter,
  decodeFrame,
  frameHead,
  type Frame,
} from "./frames.ts";
import type { ChunkFile, ChunkTable, MainMethods, ThreadOptions } from "./messages.ts";
import { readChunks } from "./sinks.ts";
import { IDLE_MS, TLS } from "./tls.ts";

const HANDSHAKE_MS = 5_000;
const INVITATION_MS = 30_000;
/** A request lists chunks, or has one bit for each. */
const REQUEST_BYTES = 4 * 1024 * 1024;
/** Open requests per connection: more than any peer has reason to send. */
const MAX_OPEN_REQUESTS = 512;
/** Reads no more chunks while this much waits for a peer that reads slowly. */
const MAX_QUEUED_BYTES = 8 * 1024 * 1024;
/** Number of files for which the server remembers whether their chunks compress. */
const MAX_DEFLATERS = 64;

type Listener = Pick<MainMethods, "respond" | "onConnections">;

export class ChannelServer {
  readonly #listener: Listener;
  readonly #invited = new Map<string, { readonly peer: string; readonly key: Buffer }>();
  readonly #peers = new WeakMap<TLSSocket, string>();
  readonly #sockets = new Map<TLSSocket, string>();
  readonly #deflaters = new LRUCache<string, Deflater>({ max: MAX_DEFLATERS });
  #server: Server | undefined;

  constructor(listener: Listener) {
    this.#listener = listener;
  }

  get connections(): number {
    return this.#sockets.size;
  }

  /** Listens on the first free port. @throws the error of the last port */
  async listen({ host, ports }: ThreadOptions): Promise<number> {
    let last: unknown = new Error("no port is given");
    for (const port of ports) {
      try {
        return await this.#listenOn(host, port);
      } catch (error) {
        last = error;
      }
    }
    throw last;
  }

  #listenOn(host: string, port: number): Promise<number> {
    const options = {
      ...TLS,
      handshakeTimeout: HANDSHAKE_MS,
      pskCallback: (socket: TLSSocket, id: string) => this.#takeKey(socket, id),
    };
    const server = createServer(options, (socket) => this.#onChannel(socket));
    // Unauthenticated peers and port scans fail the handshake: that is not worth a log line.
    server.on("tlsClientError", (_error, socket) => socket.destroy());
    return new Promise((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host, port }, () => {
        server.off("error", reject);
        this.#server = server;
        const address = server.address();
        resolve(typeof address === "object" && address !== null ? address.port : port);
      });
    });
  }

  invite(id: string, key: string, peer: string): void {
    this.#invited.set(id, { peer, key: Buffer.from(key, "hex") });
    setTimeout(() => this.#invited.delete(id), INVITATION_MS).unref();
  }

  drop(peer: string): void {
    for (const [socket, its] of this.#sockets) if (its === peer) socket.destroy();
    for (const [id, invited] of this.#invited) if (invited.peer === peer) this.#invited.delete(id);
  }

  close(): void {
    this.#server?.close();
    for (const socket of this.#sockets.keys()) socket.destroy();
  }

  /**
   * Reads chunks, compresses them if that saves bytes, and adds them to the parts of a response.
   * @throws disk errors
   */
  async #pack(
    socket: TLSSocket,
    parts: Uint8Array[],
    file: ChunkFile,
    indexes: readonly number[],
  ): Promise<ChunkTable> {
    if (socket.destroyed) return [];
    await waitForDrain(socket);
    const chunks = await readChunks(file, indexes);
    const deflater = this.#getDeflater(file.path);
    const packed = await Promise.all(chunks.map((chunk) => deflater.deflate(chunk)));
    parts.push(...packed.map(({ bytes }) => bytes));
    return packed.map(({ bytes, deflated }, n) => [indexes[n] as number, bytes.length, deflated]);
  }

  async #respond(socket: TLSSocket, peer: string, { number, body }: Frame): Promise<void> {
    const chunks: Uint8Array[] = [];
    const reply = await this.#listener.respond(peer, Uint8Array.from(body), (file, indexes) =>
      this.#pack(socket, chunks, file, indexes),
    );
    if (socket.destroyed) return;
    const [kind, parts] =
      "head" in reply ? [RESPONSE, [reply.head, ...chunks]] : [FAILURE, [reply.failure]];
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    socket.cork();
    socket.write(frameHead(kind, number, length));
    for (const part of parts) socket.write(part);
    socket.uncork();
  }

  #takeKey(socket: TLSSocket, id: string): Buffer | null {
    const invited = this.#invited.get(id);
    if (invited === undefined) return null;
    // An invitation works only once.
    this.#invited.delete(id);
    this.#peers.set(socket, invited.peer);
    return invited.key;
  }

  #onChannel(socket: TLSSocket): void {
    const peer = this.#peers.get(socket);
    if (peer === undefined) return void socket.destroy();
    this.#sockets.set(socket, peer);
    const frames = createChannelSplitter(REQUEST_BYTES);
    // Each response that waits for the peer to read adds a listener.
    socket.setMaxListeners(0);
    socket.setNoDelay(true);
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    socket.on("error", () => undefined);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#reportCount();
    });
    let openRequests = 0;
    socket.on("data", (bytes: Buffer) => {
      try {
        for (const encoded of frames.read(bytes)) {
          const frame = decodeFrame(encoded);
          if (frame.kind !== REQUEST) continue;
          if (++openRequests > MAX_OPEN_REQUESTS) throw new RangeError("too many requests");
          void this.#respond(socket, peer, frame).then(() => openRequests--);
        }
      } catch {
        socket.destroy();
      }
    });
    this.#reportCount();
  }

  #reportCount(): void {
    this.#listener.onConnections(this.#sockets.size);
  }

  #getDeflater(path: string): Deflater {
    let known = this.#deflaters.get(path);
    if (known === undefined) {
      known = new Deflater(zlibCompressor);
      this.#deflaters.set(path, known);
    }
    return known;
  }
}

function waitForDrain(socket: TLSSocket): Promise<void> {
  if (socket.writableLength < MAX_QUEUED_BYTES || socket.destroyed) return Promise.resolve();
  return new Promise((resolve) => {
    const go = () => {
      socket.off("drain", go);
      socket.off("close", go);
      resolve();
    };
    socket.on("drain", go);
    socket.on("close", go);
  });
}
