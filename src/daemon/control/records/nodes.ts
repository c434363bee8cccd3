/**
 * Lists the nodes with their own facts and with this node's view of their health. A fact outlives
 * its node, so it says nothing about health.
 */
import {
  AppError,
  type ArtifactRecord,
  type Catalog,
  EMULATION_HINT,
  type NodeFact,
  type NodeStorage,
  type TemplateRecord,
  firstHolders,
  getArchitecture,
  inScope,
  readRetention,
  refusesGuestsOf,
  runsArchitecture,
  type NodeService,
} from "../../../domain/index.ts";
import type { Liveness, Members } from "../../../gossip/index.ts";

export interface Nodes {
  readonly self: string;
  /** Members that have published a fact, by id. */
  all(): NodeFact[];
  get(nodeId: string): NodeFact | undefined;
  isMember(nodeId: string): boolean;
  /**
   * Reports whether the node was removed from the cluster and has not returned.
   * @param since also true if it was removed after this time, and a new member has its name
   */
  wasRemoved(nodeId: string, since?: string): boolean;
  /**
   * Calls `listener` when a node comes, goes or is drained, but not for other changes of its fact.
   */
  onChange(listener: (nodeId: string) => void): () => void;
}

/** @param ownStorage the last measurement, because on a full disk the fact can't be updated */
export function createNodes(
  catalog: Catalog,
  members: Members,
  liveness: Liveness,
  ownStorage: () => NodeStorage | undefined = () => undefined,
): Nodes {
  const view = (fact: NodeFact): NodeFact => ({
    ...fact,
    ...readRetention(fact),
    storage: (fact.node_id === members.self ? ownStorage() : undefined) ?? fact.storage,
    healthy: fact.healthy && liveness.isUp(fact.node_id),
    drained: fact.drained || members.isDrained(fact.node_id),
  });
  const get = (nodeId: string) => {
    // A removed node still has to show its own state to its operator.
    const isKnown = members.has(nodeId) || nodeId === members.self;
    const fact = isKnown ? catalog.get(nodeId, "node", nodeId)?.value : undefined;
    return fact === undefined ? undefined : view(fact);
  };
  return {
    self: members.self,
    all: () =>
      members.nodes().flatMap((nodeId) => {
        const node = get(nodeId);
        return node === undefined ? [] : [node];
      }),
    get,
    isMember: (nodeId) => members.has(nodeId),
    wasRemoved(nodeId, since) {
      if (nodeId === "") return false;
      const config = members.config();
      if (members.has(nodeId)) {
        if (since === undefined || config === undefined) return false;
        return Object.values(config.removed).some(
          (removal) => removal.node_id === nodeId && removal.at > since,
        );
      }
      // A node that has outlived its cluster does not wait for the others.
      if (config === undefined) return true;
      return Object.values(config.removed).some((gone) => gone.node_id === nodeId);
    },
    onChange(listener) {
      const off = [
        liveness.onChange((nodeId) => listener(nodeId)),
        members.onChange(() => members.nodes().forEach(listener)),
      ];
      return () => off.forEach((stop) => stop());
    },
  };
}

/**
 * Returns the healthy, undrained nodes, limited to the scope (node ids or addresses), and to those
 * that run the architecture.
 * @throws AppError no_template_nodes, invalid_request "target nodes are not healthy or not found:
 * a,b"
 */
export function targetNodes(
  nodes: readonly NodeFact[],
  scope: readonly string[],
  architecture?: string,
): string[] {
  const healthy = nodes.filter((node) => node.healthy && !node.drained);
  if (healthy.length === 0) throw new AppError("no_template_nodes");
  const missing = scope.filter(
    (name) => !healthy.some((node) => node.node_id === name || node.node_ip === name),
  );
  if (missing.length > 0) {
    const names = [...new Set(missing)].sort().join(",");
    throw new AppError("invalid_request", `target nodes are not healthy or not found: ${names}`, {
      meta: { errors: [{ pointer: "/distribution_scope", detail: `unknown: ${names}` }] },
    });
  }
  const named = healthy.filter((node) => inScope(node, scope));
  const able = named.filter(
    (node) => architecture === undefined || runsArchitecture(node, architecture),
  );
  if (able.length > 0) return able.map((node) => node.node_id);
  const what = `no ${scope.length > 0 ? "named" : "available"} node runs ${architecture} guests`;
  throw new AppError("no_template_nodes", what, { meta: { hint: EMULATION_HINT } });
}

/** Leaves out the nodes that would not boot a project's template, unless no other node is left. */
export function withoutRefusing(
  nodes: readonly NodeFact[],
  template: Pick<TemplateRecord, "project">,
  architecture: string | undefined,
): readonly NodeFact[] {
  const willing = nodes.filter((node) => !refusesGuestsOf(node, template, architecture));
  return willing.length > 0 ? willing : nodes;
}

/**
 * Returns the nodes that get the first replicas of a template: all in its scope, or its holders.
 * @throws AppError as `targetNodes`
 */
export function firstNodes(
  nodes: readonly NodeFact[],
  template: Pick<TemplateRecord, "distribution_scope" | "on_demand" | "copies" | "project">,
  artifact: ArtifactRecord | undefined,
  architecture = getArchitecture(artifact?.image_config),
): string[] {
  const targets = targetNodes(nodes, template.distribution_scope ?? [], architecture);
  const named = nodes.filter(({ node_id }) => targets.includes(node_id));
  const candidates = withoutRefusing(named, template, architecture);
  if (template.on_demand !== true) return candidates.map(({ node_id }) => node_id);
  return firstHolders(template, artifact, candidates);
}

/** Finds the facts of members. */
export const createNodeService = (nodes: Pick<Nodes, "self" | "all" | "get">): NodeService => ({
  list: () => nodes.all(),
  get(idOrAddress) {
    const node = nodes.get(idOrAddress === "self" ? nodes.self : idOrAddress);
    if (node !== undefined) return node;
    const [found, other] = nodes.all().filter(({ node_ip }) => node_ip === idOrAddress);
    if (found !== undefined && other === undefined) return found;
    const why = found === undefined ? "not found" : "is the address of several nodes: give an id";
    throw new AppError("node_not_found", `node ${JSON.stringify(idOrAddress)} ${why}`);
  },
});
