/** Keeps the node's rules current in the filters of all guests. */
import type { NodeNetworkSource } from "../../domain/index.ts";
import type { FilterConnection } from "./filter-connection.ts";
import { formatNodeRules } from "./filter-rules.ts";
import { formatResolvers } from "./name-servers.ts";

export interface ProxyAddress {
  /** Starts the proxy, and reports its port, also after each restart, until the function's call. */
  watchPort(token: string, listener: (port: number) => void, subnet?: string): () => void;
  /** Names the guest whose policy applies to a token. Ignores a token that nobody watches. */
  assign(token: string, guestId: string): void;
}

export class NodeRules {
  /** The range of guests that boot now. Undefined for the default. */
  readonly subnet: string | undefined;
  readonly #proxy: ProxyAddress | undefined;
  readonly #unwatch = new Map<FilterConnection, () => void>();
  readonly #filters = new Set<FilterConnection>();
  readonly #guestIds = new WeakMap<FilterConnection, string>();
  #text: string;

  /** @param source absent when the node denies nothing */
  constructor(source: NodeNetworkSource | undefined, proxy?: ProxyAddress) {
    this.subnet = source?.current().subnet;
    this.#proxy = proxy;
    const format = () =>
      formatNodeRules(source?.current() ?? { mode: "open", allow: [], deny: [], hosts: [] });
    this.#text = format();
    source?.onChange(() => {
      this.#text = format();
      for (const filter of this.#filters) void this.#send(filter);
    });
  }

  get text(): string {
    return this.#text;
  }

  /** Gives the filter the rules, now and after each change. */
  add(filter: FilterConnection): Promise<void> {
    this.#filters.add(filter);
    let resolvers = "";
    filter.onResolversNeeded = () => {
      const current = formatResolvers();
      if (current !== resolvers) void this.#send(filter, (resolvers = current));
    };
    filter.onProxyNeeded = () => {
      const { proxyToken } = filter;
      const unwatch = this.#proxy?.watchPort(
        proxyToken,
        (port) => void this.#send(filter, `proxy ${port} ${proxyToken}\n`),
        filter.subnets.guest,
      );
      if (unwatch !== undefined) this.#unwatch.set(filter, unwatch);
      const guestId = this.#guestIds.get(filter);
      if (guestId !== undefined) this.#proxy?.assign(proxyToken, guestId);
    };
    return this.#send(filter);
  }

  /** Tells the proxy whose connections the filter redirects, now or when it first does. */
  assign(filter: FilterConnection, guestId: string): void {
    this.#guestIds.set(filter, guestId);
    this.#proxy?.assign(filter.proxyToken, guestId);
  }

  remove(filter: FilterConnection): void {
    this.#filters.delete(filter);
    this.#unwatch.get(filter)?.();
    this.#unwatch.delete(filter);
  }

  /** A failure closes the connection, and a filter without a connection is replaced. */
  async #send(filter: FilterConnection, text = this.#text): Promise<void> {
    await filter.send(text).catch(() => undefined);
  }
}
