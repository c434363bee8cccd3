/** Chooses which data to delete first when a disk is short of space. Pure. */
import { z } from "zod";

/** A copy whose space its node could reclaim. */
export const evictionSchema = z.object({
  node_id: z.string(),
  artifact_id: z.string(),
  /** Space that would be freed; 0 when another artifact on the node shares the bytes. */
  bytes: z.number().nonnegative(),
  /**
   * `unreferenced`: nothing refers to it. `spare`: other nodes have it, and this one needs none.
   */
  kind: z.enum(["unreferenced", "spare"]),
  why: z.string(),
});
export type Eviction = z.infer<typeof evictionSchema>;

export interface EvictionCandidate extends Eviction {
  /** Since when nothing refers to it, in milliseconds since the epoch; 0 for a spare copy. */
  readonly sinceMs: number;
}

/**
 * Chooses enough copies to free `bytes`. Unreferenced ones come first, the longest unreferenced
 * leading; then spare ones, the largest leading. Copies that would free nothing are never chosen.
 */
export function chooseEvictions(
  candidates: readonly EvictionCandidate[],
  bytes: number,
): EvictionCandidate[] {
  const inOrder = candidates
    .filter((candidate) => candidate.bytes > 0)
    .sort((a, b) => {
      if (a.kind !== b.kind) return a.kind === "unreferenced" ? -1 : 1;
      if (a.kind === "spare") return b.bytes - a.bytes;
      return a.sinceMs - b.sinceMs || b.bytes - a.bytes;
    });
  let freed = 0;
  return inOrder.filter((candidate) => {
    if (freed >= bytes) return false;
    freed += candidate.bytes;
    return true;
  });
}
