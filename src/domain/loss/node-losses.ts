/** The part of `findLosses` for a node: what has no other copy on the nodes that stay. */
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import { volumeKey } from "../sandbox/identity.ts";
import { isSandboxSummary, type InventoryItem } from "../sandbox/inventory.ts";
import type { SavedMark } from "../sandbox/owner-record.ts";
import { isNodeHolder } from "../sandbox/saved-checkpoint.ts";
import { toTemplateLoss, type Loss } from "./loss.ts";

/** The removal or replacement of a member, or its leaving. */
export interface NodeRemoval {
  readonly of: "node";
  readonly nodeId: string;
  /** Reports whether the copies of another node count. */
  readonly stays: (nodeId: string) => boolean;
  readonly templates: Iterable<TemplateRecord>;
  readonly findArtifact: (artifactId: string) => ArtifactRecord | undefined;
  readonly listReplicas: (templateId: string) => readonly ReplicaStatus[];
  /** Lists the nodes that hold all of an artifact's bytes. */
  readonly listHolders: (artifactId: string) => readonly string[];
  readonly isInBucket: (templateId: string) => boolean;
  /** Ids of templates that are known as imported only from a job. */
  readonly imported: ReadonlySet<string>;
  /** The node's sandboxes and volumes, by the ids of their owner records. */
  readonly items: ReadonlyMap<string, InventoryItem>;
  /** The owner records of all nodes that have a checkpoint, with their ids. */
  readonly checkpoints: Iterable<
    readonly [string, { readonly node_id: string; readonly saved: SavedMark }]
  >;
}

export const findNodeLosses = (removal: NodeRemoval): Loss[] => [
  ...findLostTemplates(removal),
  ...findLostItems(removal),
];

function findLostTemplates(removal: NodeRemoval): Loss[] {
  const { nodeId, stays, listReplicas, listHolders } = removal;
  const isOnlyHere = (nodes: readonly string[]) => nodes.includes(nodeId) && !nodes.some(stays);
  const hasOnlyCopy = (template: TemplateRecord): boolean => {
    if (template.kind === "snapshot") {
      // Files that another node can't use may be lost, so they don't count as a copy.
      const copies = listReplicas(template.template_id).filter(
        ({ status, kept, node_id }) => status === "READY" || (kept === true && node_id === nodeId),
      );
      return isOnlyHere(copies.map(({ node_id }) => node_id));
    }
    // A commit's memory can no more be made again than its root filesystem.
    const files = [template, ...(template.frozen?.files ?? [])];
    return files.some(({ artifact_id = "" }) => isOnlyHere(listHolders(artifact_id)));
  };
  const losses: Loss[] = [];
  for (const template of removal.templates) {
    const { template_id: id, status, artifact_id = "" } = template;
    // The registry has an image that another holder has dropped.
    if (status === "DELETING" || template.image_dropped === true) continue;
    if (!hasOnlyCopy(template) || removal.isInBucket(id)) continue;
    const artifact = removal.imported.has(id) ? undefined : removal.findArtifact(artifact_id);
    const loss = toTemplateLoss(template, artifact);
    if (status === "FAILED" && loss.source !== undefined) continue;
    losses.push({ ...loss, isReadOnDemand: template.on_demand === true && status !== "FAILED" });
  }
  return losses.sort((a, b) => (a.id < b.id ? -1 : 1));
}

const isBetter = (mark: SavedMark, other: SavedMark | undefined): boolean =>
  other === undefined || (!other.is_current && (mark.is_current || mark.taken_at > other.taken_at));

function findLostItems({ nodeId, stays, items, checkpoints }: NodeRemoval): Loss[] {
  const atRisk = new Map(items);
  /** By the id of an owner record, and by the qualified name of a volume. */
  const copies = new Map<string, SavedMark>();
  for (const [id, { node_id: owner, saved }] of checkpoints) {
    if (!saved.holders.some((holder) => !isNodeHolder(holder) || stays(holder))) {
      // The node has the last copy of something whose owner is gone as well.
      if (saved.holders.includes(nodeId) && !stays(owner)) atRisk.set(id, saved.item);
    } else if (owner === nodeId) {
      for (const key of [id, ...saved.volumes]) {
        if (isBetter(saved, copies.get(key))) copies.set(key, saved);
      }
    }
  }
  const losses: Loss[] = [];
  for (const [id, item] of atRisk) {
    const copy = copies.get(isSandboxSummary(item) ? id : volumeKey(item));
    if (copy?.is_current === true) continue;
    const common = { project: item.project, copied_at: copy?.taken_at, item };
    if (isSandboxSummary(item))
      losses.push({ kind: "sandbox", id: item.sandbox_id, name: item.name, ...common });
    else losses.push({ kind: "volume", id: item.name, ...common });
  }
  return losses;
}
