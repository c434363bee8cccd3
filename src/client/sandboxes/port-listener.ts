/** Listens on this machine for a published TCP or UDP port. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, createServer, isIPv6 } from "node:net";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { forwardDatagrams } from "./datagram-tunnel.ts";
import type { PortMapping } from "./port-range.ts";
import { type Destination, forwardSocket } from "./port-tunnel.ts";

export interface PortListener {
  readonly local: number;
  /** Accepted connections continue. */
  close(): void;
}

interface Binding extends Omit<PortMapping, "port"> {
  /** Lets `::` leave the IPv4 addresses to another listener. */
  readonly ipv6Only?: boolean;
}

interface Forwarding {
  readonly io: CliIo;
  readonly client: Client;
  readonly to: Destination;
}

/** A port that the system chooses for 127.0.0.1 may be taken on ::1. */
const FREE_PORT_ATTEMPTS = 10;

const hasCode = (error: unknown, ...codes: string[]): boolean =>
  codes.includes((error as NodeJS.ErrnoException).code ?? "");

export const isPortTaken = (error: unknown): boolean => hasCode(error, "EADDRINUSE");

async function bind(host: string, port: number, binding: Binding, via?: Forwarding) {
  const ipv6Only = binding.ipv6Only === true && isIPv6(host);
  const listener =
    binding.protocol === "udp"
      ? createSocket({ type: isIPv6(host) ? "udp6" : "udp4", ipv6Only }).bind(port, host)
      : createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
          if (via === undefined) socket.destroy();
          else void forwardSocket(via.io, via.client, via.to, socket);
        }).listen({ port, host, ipv6Only });
  const close = () => void listener.close();
  await once(listener, "listening").catch((error: unknown) => {
    close();
    throw error;
  });
  listener.on("error", () => undefined);
  if (via !== undefined && "send" in listener)
    forwardDatagrams(via.io, via.client, via.to, listener);
  return { local: (listener.address() as AddressInfo).port, close };
}

async function bindAll(port: number, binding: Binding, via?: Forwarding): Promise<PortListener> {
  const first = await bind(binding.host ?? "127.0.0.1", port, binding, via);
  if (binding.host !== undefined) return first;
  try {
    const both = [first, await bind("::1", first.local, binding, via)];
    return { local: first.local, close: () => both.forEach((listener) => listener.close()) };
  } catch (error) {
    // This machine has no IPv6.
    if (hasCode(error, "EADDRNOTAVAIL", "EAFNOSUPPORT", "EPROTONOSUPPORT")) return first;
    first.close();
    throw error;
  }
}

/**
 * @param via absent to find a free port only
 * @throws the system's error for the last port that was tried
 */
export async function listenForPort(binding: Binding, via?: Forwarding): Promise<PortListener> {
  const ports = binding.candidates.flatMap((port) =>
    port === 0 ? Array<number>(FREE_PORT_ATTEMPTS).fill(0) : port,
  );
  for (const port of ports.slice(0, -1)) {
    try {
      return await bindAll(port, binding, via);
    } catch (error) {
      if (!isPortTaken(error)) throw error;
    }
  }
  return bindAll(ports.at(-1) ?? 0, binding, via);
}
