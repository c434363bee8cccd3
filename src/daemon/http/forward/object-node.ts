/** Finds the node that serves a request for a sandbox or a volume. */
import type { SandboxRelay } from "../kit/ports.ts";

/** Returns undefined for this node. @throws AppError name_ambiguous, peer_unreachable */
export function findObjectNode(
  relay: SandboxRelay,
  kind: "sandbox" | "volume",
  reference: string,
  isDeletion = false,
): Promise<string | undefined> {
  const find = () =>
    kind === "sandbox" ? relay.findNode(reference) : relay.findVolumeNode(reference);
  if (!isDeletion) return find();
  if (relay.deletesHere?.(kind, reference)) return Promise.resolve(undefined);
  return find().catch((error: unknown) => {
    // The node may have been found dead during the search.
    if (relay.deletesHere?.(kind, reference)) return undefined;
    throw error;
  });
}
