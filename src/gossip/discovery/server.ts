/** Serves the requests of nodes with the same secret, and bounds what strangers can use. */
import { once } from "node:events";
import type { Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import { AppError, errorText, isAppError, type Clock, type Log } from "../../domain/index.ts";
import { FAILURE, REQUEST, RESPONSE } from "../channels/frames.ts";
import { encodeFailure } from "../ports/failure.ts";
import { createThrottle } from "../ports/throttle.ts";
import { GREETING, TLS, encodeFrame, readFrame, readOpening } from "./wire.ts";

/** Connections that have not proved the secret. Beyond this number, the oldest is closed. */
export const MAX_STRANGERS = 256;
export const HANDSHAKE_MS = 10_000;
const REQUEST_MS = 60_000;

export interface ServerDeps {
  /** @throws AppError config_invalid */
  readonly readKey: () => Promise<Buffer>;
  readonly clock: Clock;
  readonly log: Log;
}

export class DiscoveryServer {
  handler: ((body: Uint8Array) => Promise<Uint8Array>) | undefined;
  readonly #deps: ServerDeps;
  readonly #mayLog: (key: string) => boolean;
  /** Each connection with its time limit. */
  readonly #limits = new Map<Socket, { cancel(): void }>();
  readonly #strangers = new Set<Socket>();
  #isClosed = false;

  constructor(deps: ServerDeps) {
    this.#deps = deps;
    this.#mayLog = createThrottle(deps.clock);
  }

  /** @param passOn takes a connection of another protocol, with its first bytes unread */
  accept(socket: Socket, passOn?: (socket: Socket) => void): void {
    if (this.#isClosed) return passOn === undefined ? this.#drop(socket) : passOn(socket);
    socket.on("error", () => undefined).once("close", () => this.#forget(socket));
    this.#limit(socket, HANDSHAKE_MS);
    this.#strangers.add(socket);
    const [oldest] = this.#strangers;
    if (oldest !== undefined && this.#strangers.size > MAX_STRANGERS) this.#drop(oldest);
    this.#serve(socket, passOn).catch(() => this.#drop(socket));
  }

  close(): void {
    this.#isClosed = true;
    for (const socket of [...this.#limits.keys()]) this.#drop(socket);
  }

  #limit(socket: Socket, milliseconds: number): void {
    this.#limits.get(socket)?.cancel();
    const timer = this.#deps.clock.after(milliseconds, () => this.#drop(socket));
    this.#limits.set(socket, timer);
  }

  #forget(socket: Socket): void {
    this.#limits.get(socket)?.cancel();
    this.#limits.delete(socket);
    this.#strangers.delete(socket);
  }

  #drop(socket: Socket): void {
    this.#forget(socket);
    socket.destroy();
  }

  async #serve(socket: Socket, passOn?: (socket: Socket) => void): Promise<void> {
    const opening = await readOpening(socket);
    if (!opening.equals(GREETING)) {
      if (passOn === undefined) return this.#drop(socket);
      this.#forget(socket);
      socket.unshift(opening);
      passOn(socket);
      return void socket.resume();
    }
    const key = await this.#deps.readKey().catch(() => undefined);
    if (socket.destroyed) return;
    // Anything but the greeting tells the caller that this node has no secret.
    if (key === undefined) return void socket.end(Buffer.alloc(GREETING.length)).resume();
    const secured = await this.#handshake(socket, key);
    this.#strangers.delete(socket);
    this.#limit(socket, REQUEST_MS);
    const { kind, body } = await readFrame(secured);
    if (kind !== REQUEST) return this.#drop(socket);
    secured.end(await this.#respond(body)).resume();
  }

  async #handshake(socket: Socket, key: Buffer): Promise<TLSSocket> {
    const { remoteAddress: address = "" } = socket;
    // A server of its own gives each connection the key of its moment.
    const server = createServer({ ...TLS, pskCallback: () => key });
    server.on("tlsClientError", (error: NodeJS.ErrnoException) => {
      server.emit("error", error);
      if (!String(error.code).includes("BAD_RECORD_MAC") || !this.#mayLog(address)) return;
      this.#deps.log.warn("a node with another cluster secret was refused", { address });
    });
    const accepted = once(server, "secureConnection") as Promise<[TLSSocket]>;
    server.on("error", () => undefined);
    socket.write(GREETING);
    server.emit("connection", socket);
    const [secured] = await accepted;
    return secured.on("error", () => undefined);
  }

  async #respond(body: Uint8Array): Promise<Buffer> {
    try {
      if (this.handler === undefined) throw new AppError("peer_unreachable", "it is starting");
      return encodeFrame(RESPONSE, await this.handler(body));
    } catch (error) {
      if (!isAppError(error)) {
        this.#deps.log.error("a request of a peer failed", { reason: errorText(error) });
      }
      return encodeFrame(FAILURE, encodeFailure(error));
    }
  }
}
