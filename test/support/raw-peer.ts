/** A peer that speaks libp2p as members do, then writes arbitrary bytes. */
import { generateKeyPair } from "@libp2p/crypto/keys";
import type { PrivateKey } from "@libp2p/interface";
import { noise } from "@libp2p/noise";
import { tcp } from "@libp2p/tcp";
import { multiaddr } from "@multiformats/multiaddr";
import { createLibp2p } from "libp2p";
import { muxer } from "../../src/gossip/libp2p/muxer.ts";
import { networkKey } from "../../src/gossip/libp2p/network-key.ts";
import { protocolId } from "../../src/gossip/libp2p/protocols.ts";
import type { Transport } from "../../src/gossip/ports/ports.ts";
import { KEY } from "./p2p.ts";

export interface RawPeer {
  readonly peerId: string;
  /** Opens a stream and writes the frames; resolves when the other side has closed the stream. */
  send(
    to: Pick<Transport, "addresses">,
    protocol: Parameters<typeof protocolId>[0],
    frames: readonly Uint8Array[],
  ): Promise<void>;
  close(): Promise<void>;
}

/** @param member keys of a member to speak as; without them the peer is unauthenticated */
export async function rawPeer(member?: {
  key: PrivateKey;
  presharedKey: string;
}): Promise<RawPeer> {
  const node = await createLibp2p({
    privateKey: member?.key ?? (await generateKeyPair("Ed25519")),
    transports: [tcp()],
    connectionProtector: networkKey(member?.presharedKey ?? KEY, () => undefined),
    connectionEncrypters: [noise()],
    streamMuxers: [muxer()],
    connectionGater: { denyDialMultiaddr: () => false },
  });
  return {
    peerId: node.peerId.toString(),
    async send(to, protocol, frames) {
      const connection = await node.dial(to.addresses().map((address) => multiaddr(address)));
      const stream = await connection.newStream(protocolId(protocol));
      const ended = new Promise<void>((resolve) =>
        stream.addEventListener("close", () => resolve(), { once: true }),
      );
      for (const frame of frames) stream.send(frame);
      await ended;
    },
    close: async () => node.stop(),
  };
}

/** Encodes a frame whose header claims a body of `size` bytes. */
export function frame(kind: number, number: number, size: number, body: Uint8Array): Uint8Array {
  const head = Buffer.alloc(9);
  head.writeUInt32BE(size, 0);
  head.writeUInt8(kind, 4);
  head.writeUInt32BE(number, 5);
  return Buffer.concat([head, body]);
}
