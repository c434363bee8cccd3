/** The addresses with which the clients of a published port appear in a guest. */
import { findGateway, toAddressNumber } from "./private-network.ts";

interface InboundRoute {
  readonly source: number;
  readonly destination: number;
}

export interface PortOptions {
  /** Makes the connection arrive from outside. UDP uses the first route that the guest has. */
  readonly routes?: readonly InboundRoute[] | undefined;
  /** With UDP, the connection carries messages: their length, a flow, and one datagram. */
  readonly protocol?: "tcp" | "udp" | undefined;
}

/** The source is not the guest's router, 10.0.2.2, because the guest must still reach that. */
const WITHOUT_NETWORK: InboundRoute = {
  source: toAddressNumber("10.0.2.1"),
  destination: toAddressNumber("10.0.2.15"),
};

/** In the order of the attempts. As with docker, a client has the network's gateway address. */
export const listInboundRoutes = (
  networks: readonly {
    readonly subnet: string;
    readonly gateway?: string | undefined;
    readonly address: string;
  }[] = [],
): InboundRoute[] => [
  ...networks.map((network) => {
    const gateway = toAddressNumber(findGateway(network));
    const destination = toAddressNumber(network.address);
    return { source: gateway === destination ? WITHOUT_NETWORK.source : gateway, destination };
  }),
  WITHOUT_NETWORK,
];
