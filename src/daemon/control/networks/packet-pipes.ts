/** Carries packets to other nodes, over one encrypted connection to each. It may drop packets. */
import type { Duplex } from "node:stream";
import { AppError } from "../../../domain/index.ts";
import { createMessageSplitter } from "../../../system/frame-splitter.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/** A member's listener hands a connection with this method over. */
const OPENING = "CONNECT packets:1 HTTP/1.1\r\nHost: localhost\r\n\r\n";
/** The length, and the network's id. */
const HEAD_BYTES = 4 + 28;
const MAX_PACKET_BYTES = 65_536;
/** For each network, so that a flood in one network leaves room for the others. */
const MAX_QUEUED_BYTES = 2 * 1_048_576;
const RETRY_MS = 500;

interface Pipe {
  readonly connection: Promise<Duplex>;
  readonly queued: Map<string, number>;
}

export class PacketPipes {
  readonly #deps: NodeDeps<"transport" | "members" | "clock">;
  readonly #pipes = new Map<string, Pipe>();

  constructor(deps: NodeDeps<"transport" | "members" | "clock">) {
    this.#deps = deps;
  }

  send(nodeId: string, networkId: string, packet: Uint8Array): void {
    const { connection, queued } = this.#pipes.get(nodeId) ?? this.#open(nodeId);
    if ((queued.get(networkId) ?? 0) > MAX_QUEUED_BYTES) return;
    const count = (bytes: number): void => {
      const sum = (queued.get(networkId) ?? 0) + bytes;
      if (sum > 0) queued.set(networkId, sum);
      else queued.delete(networkId);
    };
    const frame = Buffer.allocUnsafe(HEAD_BYTES + packet.length);
    const { length } = frame;
    frame.write(networkId, frame.writeUInt32LE(length), "latin1");
    frame.set(packet, HEAD_BYTES);
    count(length);
    connection.then(
      (open) => open.write(frame, () => count(-length)),
      () => undefined,
    );
  }

  /** The connection to a host that has lost its power would stay open for minutes. */
  close(nodeIds: Iterable<string> = this.#pipes.keys()): void {
    for (const nodeId of nodeIds)
      this.#pipes.get(nodeId)?.connection.then(
        (open) => open.destroy(),
        () => undefined,
      );
  }

  #open(nodeId: string): Pipe {
    const { transport, members, clock } = this.#deps;
    const forget = () => void clock.after(RETRY_MS, () => this.#pipes.delete(nodeId));
    const connect = async () => {
      const peer = members.findPeer(nodeId);
      if (peer === undefined || transport.pipes === undefined)
        throw new AppError("peer_unreachable");
      const connection = await transport.pipes.connect(peer);
      connection
        .on("error", () => undefined)
        .once("end", () => connection.destroy())
        .once("close", forget);
      connection.resume().write(OPENING);
      return connection;
    };
    const pipe = { connection: connect(), queued: new Map<string, number>() };
    pipe.connection.catch(forget);
    this.#pipes.set(nodeId, pipe);
    return pipe;
  }
}

/** @param first what has come with the opening request */
export function readPackets(
  connection: Duplex,
  first: Buffer,
  onPacket: (networkId: string, packet: Uint8Array) => void,
): void {
  const reader = createMessageSplitter({ min: HEAD_BYTES, max: HEAD_BYTES + MAX_PACKET_BYTES });
  const read = (bytes: Buffer): void => {
    try {
      for (const frame of reader.read(bytes))
        onPacket(String.fromCharCode(...frame.subarray(4, HEAD_BYTES)), frame.subarray(HEAD_BYTES));
    } catch {
      connection.destroy();
    }
  };
  read(first);
  connection.on("data", read).once("end", () => connection.destroy());
}
