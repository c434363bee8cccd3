/**
 * Limits the pulls and webhooks that the daemon sends for a project or an agent, so that they reach
 * nothing that a guest of theirs is denied. A name is checked in the lookup of its connection, so
 * that it can't change between check and use.
 */
import { lookup } from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import {
  AppError,
  HTTP_PORTS,
  type HttpOrigin,
  type ProjectReach,
  classifyAddress,
  formatHttpRule,
  isListedServer,
  listHttpPorts,
  normalizeAddress,
  whyRefusedAddress,
} from "../../domain/index.ts";
import { listAttachedNetworks } from "../host/attached-networks.ts";
import { lookUpBehindProxy } from "../../system/outgoing/proxied-lookup.ts";
import type { GuardedRequest, RequestLimits } from "../../images/source/http.ts";
import { findRule, selectRules } from "./http-rules.ts";
import { type NodeDenials, type RuleSet, listBindingRules } from "./request-rules.ts";

export type Limits = RequestLimits & { readonly node: NodeDenials };

function toOrigin({ protocol, hostname, port }: URL): HttpOrigin {
  const scheme = protocol === "https:" ? "https" : "http";
  return {
    scheme,
    host: hostname.replace(/^\[|\]$|\.$/g, ""),
    port: port === "" ? HTTP_PORTS[scheme] : Number(port),
  };
}

const refuse = (host: string, why: string) => new AppError("address_not_allowed", `${host} ${why}`);

function assertPublic(reach: ProjectReach, host: string, addresses: readonly string[]): void {
  let attached: readonly string[];
  try {
    attached = listAttachedNetworks();
  } catch (cause) {
    throw new AppError("internal", `${host} cannot be compared with the host's networks`, {
      cause,
    });
  }
  const why = addresses.map((address) => whyRefusedAddress(reach, address, attached)).find(Boolean);
  if (why !== undefined) throw refuse(host, why);
}

/** The checks of one server. All throw AppError address_not_allowed. */
class ServerCheck {
  readonly #origin: HttpOrigin;
  readonly #sets: readonly RuleSet[];
  /** Absent if the server may have a private address. */
  readonly #reach: ProjectReach | undefined;

  constructor({ node, reach, rules, mirror }: Limits, url: URL) {
    const isListed = reach !== undefined && isListedServer(reach, url);
    this.#origin = toOrigin(url);
    this.#sets = listBindingRules({ node, reach, rules, isListed }, this.#origin);
    const isMirror = reach && mirror && isListedServer({ private_addresses: [mirror] }, url);
    this.#reach = isListed || isMirror ? undefined : reach;
  }

  get isNeeded(): boolean {
    return this.#reach !== undefined || this.#sets.length > 0;
  }

  /** Refuses what is certain without a lookup, which would carry the name to the name servers. */
  checkHost(): void {
    const { host } = this.#origin;
    if (isIP(host) !== 0) this.selectAllowed([host]);
    else if (host !== "localhost") this.#assertAll((set) => set.allowsLookup());
  }

  /** Returns the addresses that the rules allow, of which there must be at least one. */
  selectAllowed(addresses: readonly string[]): readonly string[] {
    const { host } = this.#origin;
    if (this.#reach !== undefined) assertPublic(this.#reach, host, addresses);
    let allowed = addresses;
    for (const set of this.#sets) {
      allowed = allowed.filter((address) => set.allowsAddress(normalizeAddress(address)));
      const isLoopback = addresses.every((address) => classifyAddress(address) === "loopback");
      if (allowed.length === 0) throw refuse(host, set.explain(isLoopback ? "127.0.0.1" : host));
    }
    return allowed;
  }

  /** A proxy resolves the name itself, and may choose any of its addresses. */
  async checkBehindProxy(): Promise<void> {
    const addresses = await lookUpBehindProxy(this.#origin.host);
    for (const address of addresses) this.selectAllowed([address]);
    if (addresses.length === 0) this.#assertAll((set) => set.allowsUnresolved());
  }

  #assertAll(allows: (set: RuleSet) => boolean): void {
    const { host } = this.#origin;
    const denying = this.#sets.find((set) => !allows(set));
    if (denying !== undefined) throw refuse(host, denying.explain(host));
  }
}

/** The lookup serves all servers that have the URL's protocol and port. */
const createLookup =
  (limits: Limits, { protocol, port }: URL): LookupFunction =>
  (hostname, options, callback) =>
    lookup(hostname, { ...options, all: true }, (error, found) => {
      if (error !== null) return callback(error, []);
      let addresses: readonly string[];
      try {
        const check = new ServerCheck(limits, new URL(`${protocol}//${hostname}:${port}`));
        addresses = check.selectAllowed(found.map(({ address }) => address));
      } catch (refusal) {
        return callback(refusal as Error, []);
      }
      const allowed = found.filter(({ address }) => addresses.includes(address));
      const [first] = allowed;
      if (options.all === true || first === undefined) callback(null, allowed);
      else callback(null, first.address, first.family);
    });

function assertHttpRules({ rules: { http: rules = [] } = {} }: Limits, request: GuardedRequest) {
  const origin = toOrigin(request.url);
  if (!listHttpPorts(rules, []).includes(origin.port)) return;
  const rule = findRule(selectRules({ rules }, origin), request.method, request.url.pathname);
  if (rule?.action !== "deny") return;
  const advice = `put --http 'allow GET,HEAD ${request.url.host}' before that rule`;
  throw refuse(origin.host, `is denied by the HTTP rule "${formatHttpRule(rule)}": ${advice}`);
}

/**
 * Refuses a server that no request could reach, whichever address its name has.
 * @throws AppError address_not_allowed
 */
export const assertMayRequest = (limits: Limits, url: URL): void =>
  new ServerCheck(limits, url).checkHost();

/**
 * Checks a request, and returns the lookup that its connections must use. Undefined if any address
 * will do, as for the operator's own requests.
 * @throws AppError address_not_allowed
 */
export async function guardRequest(
  limits: Limits,
  request: GuardedRequest,
): Promise<LookupFunction | undefined> {
  const check = new ServerCheck(limits, request.url);
  check.checkHost();
  assertHttpRules(limits, request);
  if (!check.isNeeded) return undefined;
  if (request.usesProxy) await check.checkBehindProxy();
  return createLookup(limits, request.url);
}
