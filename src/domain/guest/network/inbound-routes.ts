/** The addresses with which the clients of a published port appear in a guest. */
import { type NetworkRecord, findGateway, toAddressNumber } from "./private-network.ts";

interface InboundRoute {
  readonly source: number;
  readonly destination: number;
}

export interface PortOptions {
  /** Makes the connection arrive from outside, on the first route at which a server listens. */
  readonly routes?: readonly InboundRoute[] | undefined;
  /** With UDP, the connection carries messages: their length, a flow, and one datagram. */
  readonly protocol?: "tcp" | "udp" | undefined;
}

/**
 * The gateway is not the guest's router, 10.0.2.2, because the guest must still reach that. The agent
 * of a guest with another range moves both addresses into that range.
 */
const WITHOUT_NETWORK = { gateway: "10.0.2.1", address: "10.0.2.15" };

/** As with docker, that is the gateway's. A guest could no longer reach a member with that address. */
export function findClientAddress(network: NetworkRecord): string {
  const gateway = findGateway(network);
  const isTaken = network.members.some(({ address }) => address === gateway);
  return isTaken ? WITHOUT_NETWORK.gateway : gateway;
}

/** In the order of the attempts. */
export const listInboundRoutes = (
  networks: readonly { readonly gateway?: string | undefined; readonly address: string }[] = [],
): InboundRoute[] =>
  [...networks, WITHOUT_NETWORK].map(({ gateway = WITHOUT_NETWORK.gateway, address }) => ({
    source: toAddressNumber(gateway),
    destination: toAddressNumber(address),
  }));
