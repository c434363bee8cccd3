/** Provides the member list from the configuration record. */
import { CLUSTER, CONFIG_ID, type Catalog, type ClusterConfig } from "../../domain/index.ts";
import type { Members, PeerId } from "../ports/ports.ts";

export function createMembers(catalog: Catalog, self: string): Members & { stop(): void } {
  let config: ClusterConfig | undefined;
  let nodes: readonly string[] = [self];
  let byPeer = new Map<PeerId, string>();
  const listeners = new Set<() => void>();

  const load = () => {
    config = catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value;
    const members = Object.values(config?.members ?? {});
    nodes = members.length === 0 ? [self] : members.map(({ node_id }) => node_id).sort();
    // Nothing that a suspended member sends may count.
    const heard = members.filter(
      (member) => member.suspended_at === undefined || member.node_id === self,
    );
    byPeer = new Map(heard.map(({ peer_id, node_id }) => [peer_id, node_id]));
  };
  load();
  const unsubscribe = catalog.subscribe((entry) => {
    if (entry.kind !== "cluster" || entry.id !== CONFIG_ID) return;
    load();
    for (const listener of listeners) listener();
  });

  return {
    self,
    config: () => config,
    nodes: () => nodes,
    others: () => nodes.filter((node) => node !== self),
    has: (nodeId) => nodes.includes(nodeId),
    findPeer: (nodeId) => config?.members[nodeId]?.peer_id,
    findNode: (peer) => byPeer.get(peer),
    isDrained: (nodeId) => config?.members[nodeId]?.drained === true,
    voters: () => config?.voters,
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    stop: unsubscribe,
  };
}
