/** Looks up the addresses of the configured peers. */
import { isIPv6 } from "node:net";
import { withTimeLimit, type Clock } from "../../domain/index.ts";
import { parseMemberAddress } from "../../system/member-address.ts";
import { lookUpAddresses } from "../../system/tcp.ts";
import type { ResolvedPeers } from "../formation/ports.ts";
import { describeFault } from "./client.ts";

export const LOOKUP_MS = 10_000;

export interface PeerResolverDeps {
  readonly peers: readonly string[];
  /** Whether this node listens on IPv6. A node listens on one family. */
  readonly usesIPv6: boolean;
  readonly clock: Clock;
  readonly lookUp?: (host: string) => Promise<readonly string[]>;
}

export function createPeerResolver(deps: PeerResolverDeps): () => Promise<ResolvedPeers> {
  const { peers, usesIPv6, clock, lookUp = lookUpAddresses } = deps;
  /** A lookup cannot be cancelled, and holds a thread, so a name has only one at a time. */
  const running = new Map<string, Promise<readonly string[]>>();

  const lookUpInTime = (host: string): Promise<readonly string[]> => {
    const lookup = running.get(host) ?? lookUp(host).finally(() => running.delete(host));
    running.set(host, lookup);
    const toError = () =>
      Object.assign(new Error("the lookup took too long"), { code: "EAI_AGAIN" });
    return withTimeLimit(lookup, { clock, ms: LOOKUP_MS, toError });
  };

  const resolvePeer = async (peer: string): Promise<string[]> => {
    const { host, port } = parseMemberAddress(peer);
    const all = await lookUpInTime(host);
    // Nodes with equal settings never respond at a name's addresses of the other family.
    const sameFamily = all.filter((address) => isIPv6(address) === usesIPv6);
    return (sameFamily.length > 0 ? sameFamily : all).map(
      (address) => `/${isIPv6(address) ? "ip6" : "ip4"}/${address}/tcp/${port}`,
    );
  };

  return async () => {
    const results = await Promise.allSettled(peers.map(resolvePeer));
    const addresses = results.flatMap((result) =>
      result.status === "fulfilled" ? result.value : [],
    );
    const unresolved = peers.flatMap((peer, index) => {
      const result = results[index];
      return result?.status === "rejected" ? [{ peer, reason: describeFault(result.reason) }] : [];
    });
    return { addresses: [...new Set(addresses)], unresolved };
  };
}
