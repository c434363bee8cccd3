/** The serving side of data channels, in their thread: sends chunks from disk to the connection. */
import { createServer, type Server, type TLSSocket } from "node:tls";
import { Deflater, zlibCompressor } from "./compression.ts";
import { RESPONSE, FrameAssembler, FAILURE, REQUEST, frameHead } from "./frames.ts";
import type { ChunkFile, ChunkTable, FromThread, ThreadOptions } from "./messages.ts";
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

interface OpenRequest {
  readonly socket: TLSSocket;
  readonly number: number;
  readonly parts: Uint8Array[];
}

export class ChannelServer {
  readonly #say: (message: FromThread) => void;
  readonly #invited = new Map<string, { readonly peer: string; readonly key: Buffer }>();
  readonly #peers = new WeakMap<TLSSocket, string>();
  readonly #sockets = new Map<TLSSocket, string>();
  readonly #requests = new Map<number, OpenRequest>();
  readonly #deflaters = new Map<string, Deflater>();
  #server: Server | undefined;
  #next = 1;

  constructor(say: (message: FromThread) => void) {
    this.#say = say;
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
   * Reads chunks, compresses them if that saves bytes, and buffers them for the response. @throws
   * disk errors
   */
  async pack(requestId: number, file: ChunkFile, indexes: readonly number[]): Promise<ChunkTable> {
    const request = this.#requests.get(requestId);
    if (request === undefined) return [];
    await waitForDrain(request.socket);
    const chunks = await readChunks(file, indexes);
    const deflater = this.#getDeflater(file.path);
    const packed = await Promise.all(chunks.map((chunk) => deflater.deflate(chunk)));
    request.parts.push(...packed.map(({ bytes }) => bytes));
    return packed.map(({ bytes, deflated }, n) => [indexes[n] as number, bytes.length, deflated]);
  }

  respond(requestId: number, head: Uint8Array): void {
    const { parts = [] } = this.#requests.get(requestId) ?? {};
    this.#end(requestId, RESPONSE, [head, ...parts]);
  }

  refuse(requestId: number, body: Uint8Array): void {
    this.#end(requestId, FAILURE, [body]);
  }

  #end(requestId: number, kind: number, parts: readonly Uint8Array[]): void {
    const request = this.#requests.get(requestId);
    this.#requests.delete(requestId);
    if (request === undefined || request.socket.destroyed) return;
    const { socket, number } = request;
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
    const frames = new FrameAssembler(REQUEST_BYTES);
    // Each response that waits for the peer to read adds a listener.
    socket.setMaxListeners(0);
    socket.setNoDelay(true);
    socket.setTimeout(IDLE_MS, () => socket.destroy());
    socket.on("error", () => undefined);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      for (const [requestId, request] of this.#requests) {
        if (request.socket === socket) this.#requests.delete(requestId);
      }
      this.#reportCount();
    });
    socket.on("data", (bytes: Buffer) => {
      try {
        frames.push(bytes, ({ kind, number, body }) => {
          if (kind !== REQUEST) return;
          const open = [...this.#requests.values()].filter((one) => one.socket === socket);
          if (open.length >= MAX_OPEN_REQUESTS) throw new RangeError("too many requests");
          const requestId = this.#next++;
          this.#requests.set(requestId, { socket, number, parts: [] });
          this.#say({ kind: "request", requestId, peer, body: Uint8Array.from(body) });
        });
      } catch {
        socket.destroy();
      }
    });
    this.#reportCount();
  }

  #reportCount(): void {
    this.#say({ kind: "connections", count: this.#sockets.size });
  }

  #getDeflater(path: string): Deflater {
    let known = this.#deflaters.get(path);
    if (known === undefined) {
      known = new Deflater(zlibCompressor);
      this.#deflaters.set(path, known);
      const oldest = this.#deflaters.keys().next().value;
      if (this.#deflaters.size > MAX_DEFLATERS && oldest !== undefined) {
        this.#deflaters.delete(oldest);
      }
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
