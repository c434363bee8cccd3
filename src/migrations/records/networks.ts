/** 0.3.0 copies all fields of a network into its forks, also the operations that 0.4.0 has begun. */
import type { NetworkRecord } from "../../domain/index.ts";

export function withoutInheritedOperations(network: NetworkRecord): NetworkRecord {
  const stored: unknown = network["operations"];
  if (!Array.isArray(stored)) return network;
  const operations = (stored as ({ network_id?: unknown } | null)[]).filter(
    (operation) => operation?.network_id === network.network_id,
  );
  return operations.length === stored.length ? network : { ...network, operations };
}
