/**
 * Decides which nodes hold the image of an on-demand template whole, and which others may start it.
 * A holder is added before another one is dropped, so a change never lowers the number of copies.
 */
import { candidateOrder } from "../base/rendezvous.ts";
import type { NodeFact } from "../node/node-fact.ts";
import { isWritable } from "../node/storage-status.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import { DEFAULT_COPIES } from "../records/request-schema.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import { type Scoped, mayHoldTemplate } from "./resolve.ts";

/** Error of an on-demand template whose image has to be built again. */
export const IMAGE_IS_LOST = "no node that is up holds its image whole";

export interface HolderSight {
  /** Members that have published their fact. */
  readonly nodes: readonly NodeFact[];
  readonly artifact: Pick<ArtifactRecord, "build_key"> | undefined;
  readonly isMember: (nodeId: string) => boolean;
  /** Reports whether the node has published that it has the whole image. */
  readonly isWhole: (nodeId: string) => boolean;
  /** Reports whether the bucket can deliver the image. */
  readonly isInBucket?: () => boolean;
  /** Reports whether a member that is not up has been away too briefly to be replaced. */
  readonly isAwaited: (nodeId: string) => boolean;
}

export type Placed = Pick<TemplateRecord, "copies" | "desired_nodes"> & Scoped;

/** Templates of one image have the same order, and so share their copies. */
const inOrder = ({ artifact }: Pick<HolderSight, "artifact">, nodeIds: readonly string[]) =>
  candidateOrder(artifact?.build_key ?? "", nodeIds);

/**
 * Chooses the holders of a new template.
 * @param candidates healthy, undrained nodes in its scope
 */
export function firstHolders(
  { copies = DEFAULT_COPIES }: Pick<Placed, "copies">,
  artifact: HolderSight["artifact"],
  candidates: readonly NodeFact[],
): string[] {
  const withSpace = candidates.filter(({ storage }) => isWritable(storage.mode));
  const nodeIds = (withSpace.length > 0 ? withSpace : candidates).map(({ node_id }) => node_id);
  return inOrder({ artifact }, nodeIds).slice(0, copies).sort();
}

/** Chooses the holders of a template that is in service, sorted. */
export function chooseHolders(template: Placed, sight: HolderSight): string[] {
  const { copies = DEFAULT_COPIES } = template;
  const { nodes, isWhole } = sight;
  const current = template.desired_nodes.filter(sight.isMember);
  const eligible = nodes
    .filter((node) => node.healthy && !node.drained && mayHoldTemplate(node, template))
    .filter((node) => isWhole(node.node_id) || isWritable(node.storage.mode))
    .map(({ node_id }) => node_id);
  const staying = current.filter((id) => eligible.includes(id));
  const whole = staying.filter(isWhole);
  if (whole.length >= copies) return inOrder(sight, whole).slice(0, copies).sort();
  const awaited = current.filter((id) => {
    const node = nodes.find(({ node_id }) => node_id === id);
    return node?.healthy !== true && node?.drained !== true && sight.isAwaited(id);
  });
  const others = inOrder(
    sight,
    eligible.filter((id) => !current.includes(id)),
  );
  // A node that still has a copy needs no transfer.
  const preferred = [...others.filter(isWhole), ...others.filter((id) => !isWhole(id))];
  const missing = Math.max(0, copies - staying.length - awaited.length);
  return [...current, ...preferred.slice(0, missing)].sort();
}

/**
 * Computes the status of a template that is in service from its holders. It never fails by itself:
 * nodes that have the chunks still start it, and a lost image is built again.
 */
export function statusFromHolders(
  holders: readonly string[],
  sight: HolderSight,
  findReplica: (nodeId: string) => ReplicaStatus | undefined,
): Pick<TemplateRecord, "status" | "last_error"> {
  const { nodes, isWhole, isAwaited } = sight;
  const up = nodes.filter(({ healthy }) => healthy).map(({ node_id }) => node_id);
  const mayReturn = holders.some((id) => !up.includes(id) && isAwaited(id) && isWhole(id));
  if (!mayReturn && !up.some(isWhole) && sight.isInBucket?.() !== true) {
    return { status: "PARTIALLY_READY", last_error: IMAGE_IS_LOST };
  }
  const lacking = holders.find(
    (id) => up.includes(id) && !(isWhole(id) && findReplica(id)?.status === "READY"),
  );
  if (lacking === undefined) return { status: "READY", last_error: "" };
  const last_error = findReplica(lacking)?.error_message || `${lacking} is fetching its image`;
  return { status: "PARTIALLY_READY", last_error };
}
