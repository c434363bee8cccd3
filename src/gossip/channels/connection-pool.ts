/**
 * Pool of the data channels that this node has opened to peers. Until a channel is open, and where
 * none can be opened, chunks travel over the members' own connection, which costs several times the
 * processor time.
 */
import { z } from "zod";
import { errorText, isAppError } from "../../domain/index.ts";
import { requestPeer } from "../ports/request.ts";
import { decodeJson, encodeJson } from "../ports/json-body.ts";
import type { Deps, PeerId } from "../ports/ports.ts";
import type { DataChannel, DataChannels } from "./data-channels.ts";

const REQUEST_MS = 5_000;
const RETRY_MS = 60_000;
const MAX_HOSTS = 8;

export const invitationSchema = z.object({
  v: z.literal(1),
  port: z.number().int().min(1).max(65_535).optional(),
  id: z.string().max(64).default(""),
  key: z
    .string()
    .regex(/^([0-9a-f]{64})?$/)
    .default(""),
  hosts: z.array(z.string().min(1).max(253)).max(MAX_HOSTS).default([]),
});

interface Known {
  channel?: DataChannel;
  opening: boolean;
  notBefore: number;
}

/** The hosts in the multiaddrs, each once. */
const uniqueHosts = (addresses: readonly string[]): string[] =>
  [...new Set(addresses.map((address) => address.split("/")[2] ?? ""))]
    .filter((host) => host !== "")
    .slice(0, MAX_HOSTS);

export class ConnectionPool {
  readonly #deps: Deps;
  readonly #channels: DataChannels;
  readonly #known = new Map<PeerId, Known>();

  constructor(deps: Deps, dataChannels: DataChannels) {
    this.#deps = deps;
    this.#channels = dataChannels;
  }

  /** Lets members open data channels to this node, for as long as they are members. */
  start(): () => void {
    const { transport, members } = this.#deps;
    transport.handle("lane", async (from) => {
      const invitation = await this.#channels.invite(from);
      return encodeJson({ v: 1, ...invitation, hosts: uniqueHosts(transport.addresses()) });
    });
    let before = new Set<PeerId>();
    return members.onChange(() => {
      const now = new Set(members.others().flatMap((nodeId) => members.findPeer(nodeId) ?? []));
      for (const peer of before) if (!now.has(peer)) this.#channels.drop(peer);
      for (const peer of this.#known.keys()) if (!now.has(peer)) this.#known.delete(peer);
      before = now;
    });
  }

  /**
   * Returns the open data channel to that peer. If none is open, starts to open one and returns
   * undefined.
   */
  to(peer: PeerId): DataChannel | undefined {
    const known = this.#known.get(peer) ?? { opening: false, notBefore: 0 };
    this.#known.set(peer, known);
    if (known.channel?.isOpen === true) return known.channel;
    const now = this.#deps.clock.monotonic();
    if (!known.opening && now >= known.notBefore) void this.#open(peer, known);
    return undefined;
  }

  async #open(peer: PeerId, known: Known): Promise<void> {
    const { transport, clock, members, log } = this.#deps;
    known.opening = true;
    const read = (response: Uint8Array) =>
      decodeJson(invitationSchema, response, `the invitation of ${peer}`);
    try {
      const { port, ...invitation } = await requestPeer(
        transport,
        { to: peer, protocol: "lane", body: encodeJson({ v: 1 }), read },
        { timeoutMs: REQUEST_MS },
      );
      if (port === undefined) throw new Error("the peer has no port for data channels");
      known.channel = await this.#channels.connect(peer, { ...invitation, port });
    } catch (error) {
      const isFirst = known.notBefore === 0;
      known.notBefore = clock.monotonic() + RETRY_MS;
      if (!isFirst) return;
      const cause = isAppError(error) && error.cause !== undefined ? error.cause : error;
      log.info("no data channel to a peer: chunks use the members' connection", {
        node_id: members.findNode(peer) ?? peer,
        reason: errorText(cause),
      });
    } finally {
      known.opening = false;
    }
  }
}
