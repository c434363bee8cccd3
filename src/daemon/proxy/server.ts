/**
 * Listens for the connections that guests' filters redirect (native/host/netfilter/proxy.c).
 */
import { once } from "node:events";
import { createServer, type AddressInfo, type Socket } from "node:net";
import type { CheckedRequest, RequestCheck } from "../../domain/index.ts";
import { peek } from "../../system/outgoing/peek.ts";
import { lookUpBehindProxy } from "../../system/outgoing/proxied-lookup.ts";
import { HostCertificates } from "./certificates.ts";
import type { ConnectionBudget } from "./connection-budget.ts";
import { type ConnectionDeps, ProxyConnection } from "./connection.ts";
import { Dialer } from "./dialer.ts";
import { NameCache } from "./name-cache.ts";
import { ProxyClient, type RoutedPolicy } from "./proxy-client.ts";
import { checkRequest } from "./request-check.ts";
import { ignoreError } from "./sockets.ts";

const PREAMBLE = { addressAt: 32, portAt: 36, hasPolicyAt: 38, bytes: 39 };
const PREAMBLE_MS = 10_000;

export interface ProxyServerDeps extends Omit<
  ConnectionDeps,
  "certificates" | "names" | "proxiedNames"
> {
  readonly budget: ConnectionBudget;
  /** @param hasPolicy the guest has rules or secrets, and must not get the node's default */
  readonly loadPolicy: (token: string, hasPolicy: boolean) => Promise<RoutedPolicy>;
}

export class ProxyServer {
  readonly #deps: ProxyServerDeps & ConnectionDeps;
  /** All checks share it, so that they look up one name at a time. */
  readonly #checkDialer: Dialer;
  readonly #clients = new Map<string, { client: ProxyClient; hasPolicy: boolean }>();
  readonly #listener = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    const release = this.#deps.budget.take();
    if (release === undefined) return void socket.destroy();
    socket.once("close", release);
    this.#accept(socket.on("error", ignoreError)).catch(() => socket.destroy());
  });

  constructor(deps: ProxyServerDeps) {
    this.#deps = {
      ...deps,
      certificates: new HostCertificates(),
      names: new NameCache(deps.clock),
      proxiedNames: new NameCache(deps.clock, lookUpBehindProxy),
    };
    this.#checkDialer = new Dialer(this.#deps);
  }

  /** @returns the port on the host's loopback */
  async listen(): Promise<number> {
    await once(this.#listener.listen({ host: "127.0.0.1", port: 0, backlog: 4_096 }), "listening");
    return (this.#listener.on("error", ignoreError).address() as AddressInfo).port;
  }

  add(token: string): void {
    const known = {
      hasPolicy: false,
      client: new ProxyClient(this.#deps, (): Promise<RoutedPolicy> =>
        this.#deps.loadPolicy(token, known.hasPolicy),
      ),
    };
    if (!this.#clients.has(token)) this.#clients.set(token, known);
  }

  remove(token: string): void {
    for (const socket of this.#clients.get(token)?.client.sockets ?? []) socket.destroy();
    this.#clients.delete(token);
  }

  async refresh(token: string): Promise<void> {
    await this.#clients.get(token)?.client.refresh();
  }

  check(policy: RoutedPolicy, request: CheckedRequest): Promise<RequestCheck> {
    return checkRequest({ clock: this.#deps.clock, dialer: this.#checkDialer }, policy, request);
  }

  close(): void {
    for (const token of this.#clients.keys()) this.remove(token);
    this.#listener.close();
  }

  async #accept(socket: Socket): Promise<void> {
    const preamble = await peek(socket, this.#deps.clock, PREAMBLE_MS, (bytes) =>
      bytes.length < PREAMBLE.bytes ? undefined : bytes,
    );
    const known = this.#clients.get(preamble?.toString("latin1", 0, PREAMBLE.addressAt) ?? "");
    const hasRoom = this.#deps.budget.allows(known?.client.sockets.size ?? 0);
    const release = hasRoom ? known?.client.reserve() : undefined;
    if (preamble === undefined || known === undefined || release === undefined)
      return void socket.destroy();
    const { client } = known;
    client.sockets.add(
      socket.once("close", release).once("close", () => client.sockets.delete(socket)),
    );
    known.hasPolicy = preamble[PREAMBLE.hasPolicyAt] === 1;
    socket.read(PREAMBLE.bytes);
    const host = preamble.subarray(PREAMBLE.addressAt, PREAMBLE.portAt).join(".");
    await new ProxyConnection(this.#deps, client, socket).serve({
      host,
      port: preamble.readUInt16BE(PREAMBLE.portAt),
    });
  }
}
