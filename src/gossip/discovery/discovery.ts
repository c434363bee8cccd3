/** Implements `Discovery` with TCP and TLS on the members' port, which it shares with libp2p. */
import type { Clock, Log } from "../../domain/index.ts";
import type { Discovery } from "../formation/ports.ts";
import type { SharedPort } from "../ports/ports.ts";
import { sendRequest } from "./client.ts";
import { WaitingListener } from "./listener.ts";
import { createPeerResolver } from "./peers.ts";
import { DiscoveryServer } from "./server.ts";
import { deriveKey } from "./wire.ts";

export interface DiscoveryOptions {
  /** The multiaddr of the members' port. */
  readonly listen: string;
  readonly peers: readonly string[];
  /** Called for each connection. @throws AppError config_invalid */
  readonly readSecret: () => Promise<string>;
  readonly clock: Clock;
  readonly log: Log;
}

export interface TcpDiscovery extends Discovery {
  /** For the transport. */
  readonly sharedPort: SharedPort;
  /** Listens whenever no transport does. @throws AppError config_invalid */
  listen(): Promise<void>;
  close(): void;
}

export function createDiscovery(options: DiscoveryOptions): TcpDiscovery {
  const { listen: address, peers, clock, log } = options;
  let derived: { readonly secret: string; readonly key: Promise<Buffer> } | undefined;
  const readKey = async (): Promise<Buffer> => {
    const secret = await options.readSecret();
    if (derived?.secret !== secret) {
      const key = deriveKey(secret);
      key.catch(() => (derived = undefined));
      derived = { secret, key };
    }
    return derived.key;
  };
  const server = new DiscoveryServer({ readKey, clock, log });
  const listener = new WaitingListener({
    address,
    accept: (socket) => server.accept(socket),
    clock,
    log,
  });
  return {
    resolve: createPeerResolver({ peers, usesIPv6: /^\/(ip6|dns6)\//.test(address), clock }),
    request: async (to, body, limits) =>
      sendRequest({ address: to, key: await readKey(), body }, limits, clock),
    handle: (handler) => void (server.handler = handler),
    sharedPort: {
      release: () => listener.release(),
      reclaim: () => listener.reclaim(),
      accept: (socket, passOn) => server.accept(socket, passOn),
    },
    listen: () => listener.open(),
    close() {
      listener.close();
      server.close();
    },
  };
}
