/** The port to the proxy that guests' redirected connections lead to. */
import type { EgressRules, LoggedRequest } from "./egress.ts";
import type { HttpRule } from "./http-rule.ts";
import type { CheckedRequest, RequestCheck } from "./request-check.ts";
import type { GuestNetwork } from "./runtime-driver.ts";

export interface Authority {
  readonly certificate: string;
  /** PKCS #8 in base64. */
  readonly privateKey: string;
}

export interface OpenedSecret {
  readonly name: string;
  readonly hosts: readonly string[];
  readonly rules?: readonly HttpRule[] | undefined;
  readonly placeholders: readonly string[];
  readonly value: string;
}

/** All that the proxy knows about one guest. */
export interface ProxyPolicy extends EgressRules {
  readonly guestId: string;
  readonly network?: GuestNetwork;
  /** Those that the filter leads to the proxy; 0 for all. */
  readonly redirectedPorts?: readonly number[];
  readonly authority?: Authority;
  readonly secrets: readonly OpenedSecret[];
  /** The role use has chosen the rules, so the network rules must allow the upstream proxy too. */
  readonly isNarrowed?: boolean;
}

export interface ProxyClients {
  /** Undefined if no sandbox, build or template has that id. */
  findPolicy(guestId: string): Promise<ProxyPolicy | undefined>;
  onRequest(guestId: string, request: LoggedRequest): void;
}

export interface EgressProxy {
  serve(clients: ProxyClients): void;
  /** Resolves when the proxy listens, and has read the policy of that guest anew. */
  refresh(guestId?: string): Promise<void>;
  /** Sends nothing. @throws AppError sandbox_not_found */
  check(guestId: string, request: CheckedRequest): Promise<RequestCheck>;
  createAuthority(project: string | undefined): Promise<Authority>;
}
