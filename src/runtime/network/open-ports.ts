/** Whether a node's rules let its guests connect to a port of the host's loopback. */
import { parseDestination, type NodeNetwork } from "../../domain/index.ts";
import { isHostLoopback } from "./filter-rules.ts";

/** Counts only rules that name the loopback, so a denial of a wider range is overlooked. */
export function opensLoopbackPort(
  { mode, allow, deny, subnet }: Pick<NodeNetwork, "mode" | "allow" | "deny" | "subnet">,
  port: number,
): boolean {
  const namesPort = (text: string): boolean => {
    const destination = parseDestination(text);
    if (destination === undefined || "domain" in destination) return false;
    return isHostLoopback(destination.network, subnet) && (destination.port ?? port) === port;
  };
  return mode !== "isolated" && !deny.some(namesPort) && (mode === "open" || allow.some(namesPort));
}
