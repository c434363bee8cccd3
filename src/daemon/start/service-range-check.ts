/** The finding of `doctor` about a Kubernetes cluster whose Services have public addresses. */
import { classifyAddress, isAddressIn, type Finding } from "../../domain/index.ts";
import { listAttachedNetworks } from "../host/attached-networks.ts";
import type { Config } from "../host/config.ts";
import { guestNetworkMode } from "../host/guest-network.ts";

/** A pod knows only one address of the Services' range, so the node cannot deny that range itself. */
export function checkServiceRange(config: Config, environment: NodeJS.ProcessEnv): Finding[] {
  const address = environment["KUBERNETES_SERVICE_HOST"] ?? "";
  if (classifyAddress(address) !== "public" || guestNetworkMode(config) !== "internet") return [];
  if (isAddressIn(address, [...config.guest_network_deny, ...listAttachedNetworks()])) return [];
  return [
    {
      check: "service range",
      result: "warn",
      detail: `guests may reach the Services of Kubernetes, because ${address} (KUBERNETES_SERVICE_HOST) counts as public`,
      fix: "add the cluster's ranges for Services and pods to guest_network_deny; see docs/operate/kubernetes.md",
    },
  ];
}
