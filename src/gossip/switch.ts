/**
 * A transport that can be attached and detached while the node runs. A node outside of a cluster
 * has none. Handlers are registered once, and apply to every attached transport.
 */
import { AppError, isAppError } from "../domain/index.ts";
import type { PeerId, Pipes, Protocol, Topic, Transport, Verdict } from "./ports/ports.ts";

export interface TransportSwitch extends Transport {
  attach(real: Transport): void;
  /** Closes the transport. The node is standalone again. */
  detach(): Promise<void>;
}

type MessageHandler = (from: PeerId, body: Uint8Array) => Verdict;
type RequestHandler = (from: PeerId, body: Uint8Array) => Promise<Uint8Array>;

/** @param isSuspended such a peer may be connected, to learn how it can return, but is asked nothing */
export function createTransportSwitch(
  isSuspended: (peer: PeerId) => boolean = () => false,
): TransportSwitch {
  let real: Transport | undefined;
  let off: () => void = () => undefined;
  const topics = new Map<Topic, MessageHandler>();
  const protocols = new Map<Protocol, RequestHandler>();
  const listeners = new Set<(peer: PeerId, connected: boolean) => void>();
  let onPipe: Parameters<Pipes["accept"]>[0] | undefined;
  const assertNotSuspended = (peer: PeerId): void => {
    if (isSuspended(peer)) throw new AppError("peer_unreachable", `${peer} is suspended`);
  };
  const notClustered = () => new AppError("peer_unreachable", "this node is not in a cluster");
  const failures: Record<string, number> = {};
  const countFailure = (channel: Protocol | "pipe", error: unknown): never => {
    const outcome = `unreachable:${channel}`;
    if (isAppError(error, "peer_unreachable")) failures[outcome] = (failures[outcome] ?? 0) + 1;
    throw error;
  };

  return {
    get peerId() {
      return real?.peerId ?? "";
    },
    pipes: {
      async connect(to) {
        assertNotSuspended(to);
        if (real?.pipes === undefined) throw notClustered();
        return real.pipes.connect(to).catch((error: unknown) => countFailure("pipe", error));
      },
      accept(handler) {
        onPipe = handler;
        real?.pipes?.accept(handler);
      },
    },
    attach(next) {
      real = next;
      for (const [topic, handler] of topics) next.subscribe(topic, handler);
      for (const [protocol, handler] of protocols) next.handle(protocol, handler);
      if (onPipe !== undefined) next.pipes?.accept(onPipe);
      off = next.onConnection((peer, connected) => {
        for (const listener of listeners) listener(peer, connected);
      });
    },
    async detach() {
      const last = real;
      real = undefined;
      off();
      await last?.close();
    },
    addresses: () => real?.addresses() ?? [],
    publish: async (topic, body) => real?.publish(topic, body),
    subscribe(topic, handler) {
      topics.set(topic, handler);
      real?.subscribe(topic, handler);
    },
    async request(to, protocol, body, options) {
      assertNotSuspended(to);
      if (real === undefined) throw notClustered();
      return real
        .request(to, protocol, body, options)
        .catch((error: unknown) => countFailure(protocol, error));
    },
    handle(protocol, handler) {
      protocols.set(protocol, handler);
      real?.handle(protocol, handler);
    },
    setMembers: (members, removed) => real?.setMembers(members, removed),
    async dial(addresses, options) {
      if (real === undefined) throw notClustered();
      return real.dial(addresses, options);
    },
    async hasProtocol(peer, protocol) {
      if (real === undefined) throw notClustered();
      return real.hasProtocol(peer, protocol);
    },
    hangUp: (peer) => real?.hangUp(peer),
    connections: () => real?.connections() ?? [],
    connectionsTo: (peer) => real?.connectionsTo(peer) ?? [],
    onConnection(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    refuse: (from, protocol, response, why) => real?.refuse(from, protocol, response, why),
    quarantinedMessages: () => real?.quarantinedMessages() ?? [],
    counters: () => ({ ...real?.counters(), ...failures }),
    traffic: () => real?.traffic() ?? [],
    close: async () => real?.close(),
  };
}
