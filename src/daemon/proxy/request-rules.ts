/** Chooses the network rules that bind a pull or a webhook, and applies them as to a guest. */
import { isIP } from "node:net";
import {
  type HttpOrigin,
  type NetworkConfig,
  type NodeNetwork,
  isAddressIn,
  isWithin,
  parseDestination,
  parseNetwork,
  parseNetworks,
  toGuestNetwork,
} from "../../domain/index.ts";
import type { Config } from "../host/config.ts";
import type { RequestLimits } from "../../images/source/http.ts";
import { allowsQuery, createAddressCheck, findNameRefusal } from "./address-rules.ts";

export type NodeDenials = Pick<Config, "guest_network" | "guest_network_deny">;

/** One set of rules, applied to one server. */
export interface RuleSet {
  allowsLookup(): boolean;
  allowsAddress(address: string): boolean;
  /** For a name that only a proxy can resolve. */
  allowsUnresolved(): boolean;
  /** Says what denies the server, and how to allow that host, as the rest of a sentence. */
  explain(host: string): string;
}

type Checks = Omit<RuleSet, "explain">;

/** Denies only the list. The loopback is listed, because private addresses have their own check. */
const toNode = (port: number, deny: readonly string[] = []): NodeNetwork => ({
  mode: "open",
  allow: [`127.0.0.1:${port}`],
  deny,
  hosts: [],
});

function checkNetwork(config: NetworkConfig, { host, port }: HttpOrigin): Checks {
  const node = toNode(port);
  const guest = toGuestNetwork(config).network;
  const name = isIP(host) === 0 ? host : undefined;
  return {
    allowsLookup: () => allowsQuery(node, guest, host),
    allowsAddress: (address) => createAddressCheck(node, guest)({ address, port, name }),
    allowsUnresolved: () => findNameRefusal(node, guest, host, port) === undefined,
  };
}

/** An allowed network lifts the denials that contain it, but no denial of a part of it. */
function checkDenials(
  deny: readonly string[],
  allowed: readonly string[],
  { host, port }: HttpOrigin,
): Checks {
  const listDenials = (address: string) => {
    const networks = parseNetworks(allowed.filter((text) => isAddressIn(address, [text])));
    return deny.filter((text) => {
      const denied = parseDestination(text);
      return !networks.some(
        (network) => denied && "network" in denied && isWithin(network, denied.network),
      );
    });
  };
  return {
    allowsLookup: () => true,
    allowsAddress: (address) =>
      createAddressCheck(toNode(port, listDenials(address)), undefined)({ address, port }),
    allowsUnresolved: () =>
      findNameRefusal(toNode(port, deny), undefined, host, port) === undefined,
  };
}

interface RuleSources extends Pick<RequestLimits, "reach" | "rules"> {
  readonly node: NodeDenials;
  /** The operator has allowed the project this server by its name. */
  readonly isListed: boolean;
}

/** The operator's own requests have no rules. */
export function listBindingRules(
  { node, reach, rules, isListed }: RuleSources,
  origin: HttpOrigin,
): RuleSet[] {
  const sets: RuleSet[] = [];
  const allowed = (reach?.private_addresses ?? []).filter((text) => parseNetwork(text));
  const addOperatorRules = (source: string, checks: Checks) => {
    const server = `${isIP(origin.host) === 6 ? `[${origin.host}]` : origin.host}:${origin.port}`;
    const advice = reach
      ? `only an operator can allow it: project update ${reach.name} --allow-address ${server}`
      : "get the image with `templatecenter pull` first";
    sets.push({ ...checks, explain: () => `is denied by ${source}; ${advice}` });
  };
  const addNetwork = (source: string, config: NetworkConfig) => {
    const allow_out = [...(config.allow_out ?? []), ...allowed];
    addOperatorRules(source, checkNetwork({ ...config, allow_out }, origin));
  };
  if ((reach ?? rules) !== undefined && !isListed) {
    const { guest_network: mode, guest_network_deny: deny } = node;
    // Where `auto` isolates guests, it only keeps them from an open API on the loopback.
    if (mode === "isolated")
      addNetwork('the node\'s guest_network = "isolated"', { allow_internet_access: false });
    if (deny.length > 0)
      addOperatorRules("the node's guest_network_deny", checkDenials(deny, allowed, origin));
    if (reach?.network) addNetwork(`the network rules of project ${reach.name}`, reach.network);
  }
  if (rules?.allow_out !== undefined) {
    const network = { allow_internet_access: false, allow_out: rules.allow_out };
    const explain = (host: string) =>
      `is denied by the allowed hosts: add --allow-out ${host}, or get the image with \`templatecenter pull\` first`;
    sets.push({ ...checkNetwork(network, origin), explain });
  }
  return sets;
}
