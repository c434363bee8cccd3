/**
 * Determines which node builds an artifact and which one built it. Records come from a quorum and
 * may arrive before the facts and records that were written earlier. Something that is missing here
 * may therefore exist elsewhere.
 */
import type { ArtifactRecord, Catalog, Clock, RecordValues } from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";

export type Builder = NonNullable<ArtifactRecord["builder"]>;

/** After this time a node's facts about its disk have certainly arrived, and are trusted. */
const MAKER_IS_TRUSTED_MS = 60_000;

/**
 * Reports whether the node's leadership of that epoch is in force, according to the two records.
 */
export const isLedBy = (
  leader: RecordValues["leader"] | undefined,
  session: RecordValues["session"] | undefined,
  { node_id, epoch }: Builder,
): boolean =>
  leader?.epoch === epoch &&
  leader.node_id === node_id &&
  !leader.released &&
  session?.ended === false &&
  session.incarnation === leader.incarnation;

/**
 * Reports whether a node that is up (by `isUp`) holds the whole artifact, or built it so recently
 * that its fact may not have arrived.
 */
export function isHeldByPeer(
  { artifact_id: id, built_on: maker, updated_at: at }: ArtifactRecord,
  {
    catalog,
    nowMs,
    isUp,
  }: { catalog: Pick<Catalog, "get" | "list">; nowMs: number; isUp: (nodeId: string) => boolean },
): boolean {
  for (const { owner, value } of catalog.list("holding", { id })) {
    if (value?.complete === true && isUp(owner)) return true;
  }
  return (
    maker !== undefined &&
    isUp(maker) &&
    catalog.get(maker, "holding", id) === undefined &&
    nowMs - Date.parse(at) < MAKER_IS_TRUSTED_MS
  );
}

/** Like `isHeldByPeer`, for all nodes except this one, and for the bucket. */
export const isHeldElsewhere = (
  at: {
    readonly catalog: Pick<Catalog, "get" | "list">;
    readonly nodes: Pick<Nodes, "get">;
    readonly clock: Pick<Clock, "now">;
    readonly isInBucket: (digest: string) => boolean;
  },
  self: string,
  artifact: ArtifactRecord,
): boolean =>
  isHeldByPeer(artifact, {
    catalog: at.catalog,
    nowMs: at.clock.now(),
    isUp: (id) => id !== self && at.nodes.get(id)?.healthy === true,
  }) || at.isInBucket(artifact.digest);
