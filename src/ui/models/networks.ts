/** A network has no state of its own, so the page derives its status from its sandboxes. */
import {
  type NetworkMember,
  type NetworkRecord,
  type Services,
  isAffectedBy,
  networkKey,
} from "../../domain/index.ts";
import { type Status, sandboxStatus, status } from "../frame/status.ts";

export type Member = NetworkMember & { readonly status: string };
export interface Network {
  readonly record: NetworkRecord;
  readonly members: readonly Member[];
}

export const networkPath = (network: NetworkRecord): string =>
  `/ui/networks/${encodeURIComponent(networkKey(network))}`;

/** Leaves out members whose sandboxes are gone, as the daemon does before each operation. */
export function withStatuses(network: NetworkRecord, { sandboxes, nodes }: Services): Network {
  const down = new Set(nodes.list().flatMap(({ node_id, healthy }) => (healthy ? [] : node_id)));
  const members = network.members.flatMap((member) =>
    sandboxes
      .listSummaries({ ids: [member.sandbox_id] })
      .slice(0, 1)
      .map(({ node_id, status }) => ({
        ...member,
        status: down.has(node_id) ? "UNREACHABLE" : status,
      })),
  );
  return { record: network, members };
}

export const findUnreachable = (members: readonly Member[]): Member | undefined =>
  members.find((member) => member.status === "UNREACHABLE");

export function networkStatus(members: readonly Member[]): Status {
  if (members.length === 0) return { ...status("PENDING"), word: "Empty" };
  if (findUnreachable(members) !== undefined) return status("UNREACHABLE");
  const hasRunning = members.some((member) => isAffectedBy("pause", member));
  if (members.some((member) => isAffectedBy("resume", member)))
    return hasRunning ? { ...status("PAUSED"), word: "Partly paused" } : status("PAUSED");
  return sandboxStatus(hasRunning ? "RUNNING" : "STOPPED");
}
