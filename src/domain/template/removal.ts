/** Determines what the cluster loses when a member is removed, and what prevents the removal. */
import type { ClusterView, SwarmView } from "../cluster/cluster.ts";
import { AppError } from "../base/errors.ts";
import type { ReplicaStatus, TemplateInfo, TemplateRecord } from "../records/template-schema.ts";

/** Something that only one node has and that cannot be rebuilt. */
export interface OnlyCopy {
  readonly kind: TemplateRecord["kind"];
  readonly template_id: string;
  readonly display_name: string;
  readonly on_demand?: boolean;
}

export interface CopySight {
  readonly templates: Iterable<TemplateRecord>;
  /** Replicas on members only. */
  readonly listReplicas: (templateId: string) => readonly ReplicaStatus[];
  /** Build key of a root filesystem; blank when it does not exist. */
  readonly findBuildKey: (artifactId: string) => string;
  /** Members that hold all of its bytes. */
  readonly listHolders: (artifactId: string) => readonly string[];
  /** Ids of templates that are known as imported only from a job. */
  readonly imported: ReadonlySet<string>;
  /** Also lists the templates that a new build might bring back. */
  readonly includesRebuildable?: boolean;
}

const isServedOnDemand = ({ on_demand, status }: TemplateRecord): boolean =>
  on_demand === true && status !== "FAILED";

/**
 * Lists the snapshots of sandboxes whose files only that node has, usable now or not, and the
 * templates whose only root filesystem it has, unless that can be rebuilt from an image.
 * An on-demand template counts in any case: sandboxes on other nodes read from that copy.
 */
export function findOnlyCopies(nodeId: string, sight: CopySight): OnlyCopy[] {
  const isOnlyHere = (nodes: readonly string[]) =>
    nodes.length > 0 && nodes.every((node) => node === nodeId);
  const isImported = ({ template_id: id, imported_at }: TemplateRecord) =>
    imported_at !== undefined || sight.imported.has(id);
  const found: OnlyCopy[] = [];
  for (const template of sight.templates) {
    const { kind, template_id, display_name = "", artifact_id = "" } = template;
    if (template.status === "DELETING") continue;
    // Files that another node can't use may be lost, so they don't count as a copy.
    const copies = () =>
      sight
        .listReplicas(template_id)
        .filter((one) => one.status === "READY" || (one.kept === true && one.node_id === nodeId))
        .map((one) => one.node_id);
    const isCommitted = () => sight.findBuildKey(artifact_id).startsWith(COMMITTED);
    const isListed = sight.includesRebuildable === true && template.status !== "FAILED";
    const isLost =
      kind === "snapshot"
        ? isOnlyHere(copies())
        : (isListed || isServedOnDemand(template) || isImported(template) || isCommitted()) &&
          isOnlyHere(sight.listHolders(artifact_id));
    const onDemand = template.on_demand === true ? { on_demand: true } : {};
    if (isLost) found.push({ kind, template_id, display_name, ...onDemand });
  }
  return found.sort((a, b) => (a.template_id < b.template_id ? -1 : 1));
}

/** Prefix of the build key of a root filesystem that was committed from a sandbox. */
export const COMMITTED = "commit:";

const LISTED = 20;

/** @throws AppError data_would_be_lost unless the list is empty */
export function assertNothingLost(nodeId: string, copies: readonly OnlyCopy[]): void {
  if (copies.length === 0) return;
  const names = copies.slice(0, LISTED).map(onlyCopyName);
  const more = copies.length > LISTED ? ` and ${copies.length - LISTED} more` : "";
  const advice = copies.every(({ on_demand }) => on_demand === true)
    ? `which other nodes read on demand: drain it (\`templatecenter cluster drain ${nodeId}\`) and ` +
      "wait until another node has a copy"
    : "which cannot be rebuilt: copy it elsewhere first (`templatecenter snapshot deliver`, " +
      "`templatecenter tpl export`)";
  throw new AppError(
    "data_would_be_lost",
    `only ${nodeId} has ${names.join(", ")}${more}, ${advice}, or accept the ` +
      "loss (--accept-data-loss, accept_data_loss)",
    { meta: { only_copies: copies } },
  );
}

/** `snap-1 (before)` */
export const onlyCopyName = ({ template_id, display_name }: OnlyCopy): string =>
  display_name === "" ? template_id : `${template_id} (${display_name})`;

export interface RemovalCost {
  /**
   * Templates that are ready on no other node. No sandbox starts from them until another one is.
   */
  readonly onlyReplicas: readonly TemplateInfo[];
  /** Ids of artifacts that no other node holds completely. */
  readonly onlyCopies: readonly string[];
  /** Number of members after the removal. */
  readonly left: number;
  /** Why the removal is not possible now; blank when it is. */
  readonly blocked: string;
}

const isOnly = (nodeId: string, holders: readonly { readonly node_id: string }[]): boolean =>
  holders.length === 1 && holders[0]?.node_id === nodeId;

/** Reports whether a template is ready on that node and on no other. */
export const isReadyOnlyAt = (nodeId: string, { kind, replicas }: TemplateInfo): boolean =>
  kind === "template" &&
  isOnly(
    nodeId,
    replicas.filter(({ status }) => status === "READY"),
  );

/**
 * Computes the cost as the responding node sees it.
 * @param templates at least all those that are ready only at the node
 */
export function removalCost(
  nodeId: string,
  view: ClusterView,
  templates: readonly TemplateInfo[],
  swarms: readonly SwarmView[],
): RemovalCost {
  return {
    onlyReplicas: templates.filter((template) => isReadyOnlyAt(nodeId, template)),
    onlyCopies: swarms
      .filter(({ nodes }) =>
        isOnly(
          nodeId,
          nodes.filter(({ complete }) => complete),
        ),
      )
      .map(({ artifact_id }) => artifact_id),
    left: view.members.filter((member) => member.node_id !== nodeId).length,
    blocked: blockedBy(nodeId, view),
  };
}

function blockedBy(nodeId: string, view: ClusterView): string {
  if (!view.clustered) return "This node is not in a cluster.";
  if (nodeId === view.node_id) return "This node cannot remove itself: let it leave instead.";
  if (!view.members.some((member) => member.node_id === nodeId)) return "The node is not a member.";
  if (view.quorum.available) return "";
  const both = view.quorum.voters.length === 2 ? "A cluster of two nodes needs both: b" : "B";
  return `There is no quorum, so nothing can be changed. ${both}ring a voter back first.`;
}
