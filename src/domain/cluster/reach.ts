/** Says which ports a node of a cluster has open, and what other hosts must be able to reach. */

/** Offset of the port for artifacts from the port of the members' own connections. */
const SWARM_APART = 10;

/** `/ip4/10.0.0.1/tcp/7331` as `10.0.0.1:7331`; other forms stay as they are. */
function hostAndPort(multiaddr: string): string {
  const [, kind, host, port] = /^\/(ip4|ip6|dns\w*)\/([^/]+)\/tcp\/(\d+)/.exec(multiaddr) ?? [];
  if (host === undefined || port === undefined) return multiaddr;
  return kind === "ip6" ? `[${host}]:${port}` : `${host}:${port}`;
}

const isLocal = (address: string): boolean => /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);
const MAX_LISTED_ADDRESSES = 4;

/**
 * Explains who can reach this node, in one sentence each.
 * @param addresses the node's own multiaddrs
 */
export function reachTexts(addresses: readonly string[]): readonly string[] {
  const outside = addresses.filter((address) => !isLocal(address));
  const open = (outside.length > 0 ? outside : addresses)
    .slice(0, MAX_LISTED_ADDRESSES)
    .map(hostAndPort);
  const [first] = open;
  if (first === undefined) return [];
  const port = Number(/(\d+)$/.exec(first)?.[1] ?? 0);
  const swarm = port + SWARM_APART;
  if (outside.length === 0) {
    return [
      `this node listens for members on ${open.join(", ")} only: daemons on this host can join, ` +
        "other hosts cannot",
      "to let them, start it with --p2p-listen and an address that they can reach",
    ];
  }
  return [
    `this node listens for members on TCP ${open.join(", ")}: the joining host must reach one of ` +
      "these, and every member must reach the port of the joining host (7331 by default)",
    `root filesystems travel faster if TCP ${swarm} (--swarm-port) is open between members too`,
    "both ports respond to members and to bearers of a token only; keep them closed to others",
  ];
}
