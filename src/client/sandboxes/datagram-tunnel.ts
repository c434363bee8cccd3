/**
 * Carries the datagrams of a local socket to a UDP port of a sandbox, and the responses back. All
 * clients share one request, whose other end is native/guest/agent/datagrams.c.
 */
import type { RemoteInfo, Socket } from "node:dgram";
import { PassThrough } from "node:stream";
import { errorText } from "../../domain/index.ts";
import { createMessageSplitter } from "../../system/frame-splitter.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { type Destination, openTunnel } from "./port-tunnel.ts";

/** A message begins with its whole length and its flow, each 4 bytes, little-endian. */
const HEAD_BYTES = 8;
/** The limit of IPv4, which the guest's side uses. */
const MAX_DATAGRAM_BYTES = 65_507;
const MAX_FLOWS = 1_024;
/** In each direction. Further datagrams are dropped. */
const MAX_BACKLOG_BYTES = 1_048_576;
const MAX_WAITING_RESPONSES = 8_192;
/** An open request keeps its sandbox awake, so it ends after this time without a datagram. */
const IDLE_MS = 120_000;
/** After a failure, datagrams are dropped for this time, so that they cause no flood of requests. */
const RETRY_MS = 1_000;

const toKey = ({ address, port }: RemoteInfo): string => `${address} ${port}`;

/** Numbers the most recent clients. A late response to a forgotten client reaches no other. */
class Flows {
  readonly #ids = new Map<string, number>();
  /** The least recently used comes first. */
  readonly #peers = new Map<number, RemoteInfo>();
  #lastId = 0;

  useId(id: number): RemoteInfo | undefined {
    const peer = this.#peers.get(id);
    if (peer !== undefined && this.#peers.delete(id)) this.#peers.set(id, peer);
    return peer;
  }

  usePeer(peer: RemoteInfo): number {
    const id = this.#ids.get(toKey(peer)) ?? ++this.#lastId >>> 0;
    if (this.useId(id) !== undefined) return id;
    for (const [oldestId, oldest] of this.#peers) {
      if (this.#peers.size < MAX_FLOWS) break;
      this.#peers.delete(oldestId);
      this.#ids.delete(toKey(oldest));
    }
    this.#ids.set(toKey(peer), id);
    this.#peers.set(id, peer);
    return id;
  }
}

/** Serves until the socket closes. Each request looks for the sandbox anew, so it may move. */
export function forwardDatagrams(io: CliIo, client: Client, to: Destination, socket: Socket): void {
  const { clock } = io;
  let tunnel: { input: PassThrough; flows: Flows; ended: AbortController } | undefined;
  let [usedAt, failedAt] = [0, -Infinity];
  let lastWarning = "";

  const respond = (message: Buffer, flows: Flows): void => {
    const peer = flows.useId(message.readUInt32LE(4));
    const isFull =
      socket.getSendQueueSize() > MAX_BACKLOG_BYTES ||
      socket.getSendQueueCount() > MAX_WAITING_RESPONSES;
    if (peer === undefined || isFull) return;
    usedAt = clock.monotonic();
    socket.send(message.subarray(HEAD_BYTES), peer.port, peer.address, () => undefined);
  };

  const run = async ({ input, flows, ended }: NonNullable<typeof tunnel>): Promise<void> => {
    const endIfIdle = (): void => {
      const leftMs = usedAt + IDLE_MS - clock.monotonic();
      if (leftMs > 0) timer = clock.after(leftMs, endIfIdle);
      else ended.abort();
    };
    let timer = clock.after(IDLE_MS, endIfIdle);
    try {
      const reader = createMessageSplitter({
        min: HEAD_BYTES,
        max: HEAD_BYTES + MAX_DATAGRAM_BYTES,
      });
      const output = await openTunnel(client, to, input, ended.signal);
      output.socket.setNoDelay();
      lastWarning = "";
      for await (const bytes of output)
        for (const message of reader.read(bytes as Buffer)) respond(Buffer.from(message), flows);
    } catch (error) {
      if (ended.signal.aborted) return;
      failedAt = clock.monotonic();
      const warning = `warning: datagrams to port ${to.port}: ${errorText(error)}\n`;
      if (warning !== lastWarning) io.err(warning);
      lastWarning = warning;
    } finally {
      tunnel = undefined;
      timer.cancel();
      ended.abort();
    }
  };

  socket.once("close", () => tunnel?.ended.abort());
  socket.on("message", (datagram, peer) => {
    usedAt = clock.monotonic();
    // No response can be sent to port 0.
    if (usedAt - failedAt < RETRY_MS || datagram.length > MAX_DATAGRAM_BYTES || peer.port === 0)
      return;
    if (tunnel === undefined) {
      const input = new PassThrough().on("error", () => undefined);
      tunnel = { input, flows: new Flows(), ended: new AbortController() };
      void run(tunnel);
    }
    if (tunnel.input.writableLength > MAX_BACKLOG_BYTES) return;
    const message = Buffer.concat([Buffer.alloc(HEAD_BYTES), datagram]);
    message.writeUInt32LE(message.length, 0);
    message.writeUInt32LE(tunnel.flows.usePeer(peer), 4);
    tunnel.input.write(message);
  });
}
