/** Connections to ports of a guest, made by its agent. */
import {
  AppError,
  type GuestConnection,
  type PortOptions,
  toAddressNumber,
  toSubnetAddress,
} from "../../domain/index.ts";
import { REQUEST } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { GuestError, type GuestStream } from "./guest-stream.ts";
import { assertAgentCan } from "../old-guests/index.ts";

/**
 * Where a server may listen, in the order of the attempts: both loopback addresses, and the guest's
 * own. Each is the protocol's version and an address. The agent of a guest with another range
 * moves the address into that range.
 */
export const LOCAL_ADDRESSES = [
  [4, 0],
  [6, 0],
  [4, toAddressNumber(toSubnetAddress("guest"))],
] as const;

async function* readOutput(stream: GuestStream): AsyncGenerator<Uint8Array, void> {
  const output = stream.output();
  for (;;) {
    const next = await output.next();
    if (next.done === true) return;
    yield next.value.bytes;
  }
}

export const toConnection = (stream: GuestStream): GuestConnection => ({
  output: () => readOutput(stream),
  write: (bytes) => stream.write(bytes),
  endInput: () => stream.endInput(),
  close: () => stream.drop(),
});

/** Never resolves if the agent does not know the request. */
export async function acceptPort(
  connection: AgentConnection,
  port: number,
): Promise<GuestConnection> {
  const stream = connection.open(REQUEST.accept, port);
  await stream.started;
  return toConnection(stream);
}

/** @throws AppError port_closed when nothing listens there; the connection's failure */
export async function connectPort(
  connection: AgentConnection,
  port: number,
  { routes, protocol }: PortOptions = {},
): Promise<GuestConnection> {
  const isUdp = protocol === "udp";
  if (isUdp) assertAgentCan(connection, "relayDatagrams", "UDP ports");
  if (routes !== undefined) assertAgentCan(connection, "dialDestination", "published ports");
  const attempts =
    routes?.map(({ destination, source }) => [4, destination, source]) ??
    LOCAL_ADDRESSES.map((address) => [...address, 0]);
  for (const [index, addresses] of attempts.entries()) {
    // Only a datagram shows whether a server listens, so the agent tries the later routes itself.
    const later = (isUdp && routes ? routes.slice(index + 1) : []).flatMap(
      ({ destination, source }) => [destination, source],
    );
    const stream = connection.open(REQUEST.dial, port, ...addresses, Number(isUdp), ...later);
    try {
      await stream.started;
    } catch (error) {
      if (error instanceof GuestError) continue;
      throw error;
    }
    return toConnection(stream);
  }
  const where = routes === undefined ? "" : ", except perhaps on its loopback";
  throw new AppError("port_closed", `nothing listens on port ${port} of the sandbox${where}`, {
    meta: { port },
  });
}
