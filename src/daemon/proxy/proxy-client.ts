/** A guest as the proxy knows it: its current policy, and its share of the proxy. */
import type { Socket } from "node:net";
import type { Clock, ProxyPolicy } from "../../domain/index.ts";
import { Dialer, type DialerDeps, type EgressRoute } from "./dialer.ts";

/** Connections and HTTP/2 streams together. */
const MAX_OPEN = 1_024;
/** So a new value or a deletion applies soon, also on open connections. */
const POLICY_MS = 1_000;

export type RoutedPolicy = ProxyPolicy & EgressRoute;

export class ProxyClient {
  readonly dialer: Dialer;
  readonly sockets = new Set<Socket>();
  /** For connections that pass unread, or that only their name allows: whether a policy still lets each pass. */
  readonly tunnels = new Map<Socket, (policy: RoutedPolicy) => boolean>();
  readonly #clock: Clock;
  readonly #load: () => Promise<RoutedPolicy>;
  #policy: { value: Promise<RoutedPolicy>; until: number } | undefined;
  #open = 0;

  constructor(deps: DialerDeps, load: () => Promise<RoutedPolicy>) {
    this.dialer = new Dialer(deps);
    this.#clock = deps.clock;
    this.#load = load;
  }

  readPolicy = (): Promise<RoutedPolicy> => {
    const now = this.#clock.monotonic();
    if (this.#policy === undefined || this.#policy.until <= now)
      this.#policy = { value: this.#load(), until: now + POLICY_MS };
    return this.#policy.value;
  };

  /** Reads the policy anew, and ends the connections that would pass its rules by. */
  async refresh(): Promise<void> {
    this.#policy = undefined;
    if (this.tunnels.size === 0) return;
    const policy = await this.readPolicy().catch(() => undefined);
    for (const [socket, mayStay] of this.tunnels)
      if (policy !== undefined && !mayStay(policy)) socket.destroy();
  }

  reserve = (): (() => void) | undefined => {
    if (this.#open >= MAX_OPEN) return undefined;
    this.#open++;
    return () => this.#open--;
  };
}
