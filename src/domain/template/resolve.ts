/**
 * Chooses the replica that a sandbox starts from and merges its request. Pure, and computed from
 * what this node knows: when its facts about a peer are outdated, that peer's health says so.
 */
import { closeAllowList, withNetworkChange } from "../guest/egress/network-change.ts";
import {
  type WithArchitectures,
  getArchitecture,
  runsArchitecture,
} from "../base/architectures.ts";
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import { effectiveCompat } from "../guest/compat/compat.ts";
import { AppError } from "../base/errors.ts";
import { misfit } from "../guest/compat/frozen.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import { isInService } from "../records/template.ts";
import { replicaState } from "./replica.ts";
import type { SandboxRequest } from "../records/request-schema.ts";

/** Is given for a start by this product, which may do without the memory of a stale replica. */
export interface OwnStart {
  readonly boot?: boolean | undefined;
}

export interface ResolveInput {
  readonly template: TemplateRecord;
  readonly replicas: readonly ReplicaStatus[];
  readonly nodes: ReadonlyMap<string, NodeFact>;
  readonly selfId: string;
  readonly preferredNodeId?: string;
  readonly scope?: readonly string[];
  readonly start?: OwnStart | undefined;
}

/** Matches a node by id or address. An empty scope includes every node. */
export const inScope = (
  node: { readonly node_id: string; readonly node_ip: string },
  scope: readonly string[],
): boolean => scope.length === 0 || scope.includes(node.node_id) || scope.includes(node.node_ip);

/** What limits the nodes of a template. */
export interface Scoped extends Pick<TemplateRecord, "distribution_scope"> {
  readonly request: Pick<SandboxRequest, "architecture">;
}

/** Reports whether the node is in the template's scope, and runs its architecture. */
export const mayHoldTemplate = (
  node: Parameters<typeof inScope>[0] & WithArchitectures,
  { distribution_scope = [], request }: Scoped,
): boolean => inScope(node, distribution_scope) && runsArchitecture(node, getArchitecture(request));

/** Reports whether the node makes a replica of the template by itself when a sandbox needs one. */
export const startsOnDemand = (
  template: TemplateRecord,
  node: Parameters<typeof mayHoldTemplate>[0],
): boolean =>
  template.on_demand === true && isInService(template) && mayHoldTemplate(node, template);

/** Adds, for each node that has no usable replica, the one that it would make for a sandbox. */
export function withReplicasOnDemand(input: ResolveInput, all: readonly NodeFact[]): ResolveInput {
  const { usable } = schedulable(input);
  const cold = all.filter(
    (node) =>
      startsOnDemand(input.template, node) &&
      !usable.some((replica) => replica.node_id === node.node_id),
  );
  const planned = cold.map(({ node_id, node_ip }): ReplicaStatus => ({
    node_id,
    node_ip,
    status: "READY",
    phase: "PENDING",
    artifact_id: input.template.artifact_id,
    on_demand: true,
  }));
  return {
    ...input,
    replicas: [...input.replicas, ...planned],
    nodes: new Map([...input.nodes, ...cold.map((node) => [node.node_id, node] as const)]),
  };
}

/** Reports whether a new boot gives the template's guest again. Others have a sandbox's memory. */
export const isOfImage = ({
  kind,
  origin_sandbox_id = "",
}: Pick<TemplateRecord, "kind" | "origin_sandbox_id">): boolean =>
  kind === "template" && origin_sandbox_id === "";

/** READY replicas on healthy nodes in the scope, and separately the nodes of the stale ones. */
function schedulable({ template, replicas, nodes, scope, start }: ResolveInput) {
  const needsMemory = start === undefined || (start.boot !== true && !isOfImage(template));
  const stale: string[] = [];
  const usable: ReplicaStatus[] = [];
  for (const replica of replicas) {
    const node = nodes.get(replica.node_id);
    if (replica.status !== "READY" || node?.healthy !== true) continue;
    if (!inScope(replica, scope ?? [])) continue;
    if (!runsArchitecture(node, getArchitecture(template.request))) continue;
    const isStale = effectiveCompat(replica, node) === "STALE";
    if (isStale && (needsMemory || !nodeCapabilities(node).bootSnapshot))
      stale.push(replica.node_id);
    else usable.push(replica);
  }
  return { usable, stale };
}

/**
 * Lists the ids of the nodes that a sandbox can start on, sorted.
 * @throws AppError template_stale_needs_redo, template_has_no_ready_replica, snapshot_deleting
 */
export function readyNodes(input: ResolveInput): string[] {
  const { usable } = schedulable(input);
  if (usable.length === 0) chooseReplica(input);
  return usable.map((replica) => replica.node_id).sort();
}

/**
 * Chooses the replica to start from. With a preferred node only that node's replica will do.
 * Otherwise this node's comes first, then the one on the node with the lowest storage use, then by
 * id; drained nodes are left out.
 * @throws AppError template_stale_needs_redo {nodes}, template_has_no_ready_replica,
 *   snapshot_deleting, no_capacity
 */
export function chooseReplica(input: ResolveInput): ReplicaStatus {
  const { template, nodes, preferredNodeId } = input;
  if (template.status === "DELETING") {
    throw new AppError("snapshot_deleting", `${template.template_id} is being deleted`);
  }
  const { usable, stale } = schedulable(input);
  const load = (replica: ReplicaStatus) => nodes.get(replica.node_id)?.storage.usage_pct ?? 100;
  const open = usable.filter((replica) => nodes.get(replica.node_id)?.drained !== true);
  const chosen =
    preferredNodeId !== undefined && preferredNodeId !== ""
      ? usable.find((replica) => replica.node_id === preferredNodeId)
      : (open.find((replica) => replica.node_id === input.selfId) ??
        open.sort((a, b) => load(a) - load(b) || (a.node_id < b.node_id ? -1 : 1))[0]);
  if (chosen !== undefined) return chosen;
  const isStaleHere = input.start !== undefined && stale.includes(preferredNodeId ?? "");
  if (isStaleHere || (usable.length === 0 && stale.length > 0))
    throw staleError(input, stale.sort());
  if (!preferredNodeId && usable.length > 0) {
    const drained = usable.map(({ node_id }) => node_id).sort();
    const text = `template ${template.template_id} is ready only on drained nodes: ${drained.join(", ")}`;
    throw new AppError("no_capacity", text, { meta: { template_id: template.template_id } });
  }
  const where = preferredNodeId ? ` on node ${preferredNodeId}` : "";
  throw new AppError(
    "template_has_no_ready_replica",
    `${template.kind} ${template.template_id} has no ready replica${where}`,
    { meta: { template_id: template.template_id, status: template.status } },
  );
}

export const bootHint = (id: string): string =>
  `start it from its disk, without its memory: templatecenter sandbox run ${id} --boot`;

export const deliverHint = (id: string, nodeId: string): string =>
  `a snapshot stays on its node until you copy it: templatecenter snapshot deliver ${id} --node ${nodeId}`;

function staleError(input: ResolveInput, nodes: readonly string[]): AppError {
  const { template, replicas } = input;
  const { kind, template_id } = template;
  const node = input.nodes.get(nodes[0] ?? "");
  const replica = replicas.find(({ node_id }) => node_id === nodes[0]);
  const reason = node && misfit({ ...replica, driver: node.driver }, node);
  const hasMemory = kind === "snapshot" || template.frozen !== undefined;
  const rest = hasMemory ? `: ${reason ?? "its memory cannot run"}` : " and needs redo";
  const what = `${kind} ${template_id} is stale on nodes [${nodes.join(", ")}]${rest}`;
  const meta = { template_id, nodes, ...(!isOfImage(template) && { hint: bootHint(template_id) }) };
  return new AppError("template_stale_needs_redo", what, { meta });
}

/**
 * Explains a missing replica that is on its way, or that belongs to this node's former name.
 * @param formerName of this node, if it is in no cluster and was renamed
 */
export function whyNoReplica(
  { template, replicas, nodes, selfId, preferredNodeId }: ResolveInput,
  formerName: string | undefined,
): { readonly reason: string; readonly hint: string } | undefined {
  if (template.status === "FAILED") return undefined;
  if (template.kind === "snapshot") {
    const holders = replicas.flatMap(({ status, node_id }) => (status === "READY" ? node_id : []));
    if (!preferredNodeId || holders.length === 0 || holders.includes(preferredNodeId))
      return undefined;
    const reason = `it is only on ${holders.sort().join(", ")}`;
    return { reason, hint: deliverHint(template.template_id, preferredNodeId) };
  }
  const hint = "try again when the guest has booted";
  const own = replicas.find(({ node_id }) => node_id === selfId);
  const former = replicas.find(({ node_id }) => node_id === formerName);
  if (former !== undefined && (own === undefined || replicaState(own) === "PENDING")) {
    const renamed = `this node was renamed from ${former.node_id} to ${selfId}`;
    const scope = template.distribution_scope ?? [];
    if (own !== undefined || inScope({ node_id: selfId, node_ip: former.node_ip }, scope)) {
      return { reason: `${renamed}, so its templates are booting again`, hint };
    }
    return {
      reason: `${renamed}, and the template is limited to ${scope.join(", ")}`,
      hint: `start the daemon with --node-id ${former.node_id}, or redo the template on ${selfId}`,
    };
  }
  const booting = replicas
    .filter(
      (replica) =>
        replicaState(replica) === "PENDING" && nodes.get(replica.node_id)?.healthy === true,
    )
    .map(({ node_id }) => node_id)
    .filter((id) => !preferredNodeId || id === preferredNodeId);
  if (booting.length === 0) return undefined;
  return { reason: `it is being prepared on ${booting.sort().join(", ")}`, hint };
}

/**
 * Merges a sandbox's request with its template's. The request's annotations and labels win. The
 * template's volumes are appended. A missing container is copied whole from the template. Types,
 * runtime handler and namespace come from the template only where the request has none. The result
 * is a new object that shares no mutable part with the template.
 */
export function mergeRequest(request: SandboxRequest, template: SandboxRequest): SandboxRequest {
  const own = structuredClone(template);
  const wanted = request.containers ?? [];
  const count = Math.max(wanted.length, own.containers?.length ?? 0);
  const containers = Array.from(
    { length: count },
    (_, index) => wanted[index] ?? own.containers?.[index] ?? null,
  );
  const { cube_network_config: network, ...others } = request;
  const merged = { ...own, ...others };
  return {
    ...(network ? withNetworkChange(merged, closeAllowList(network)) : merged),
    annotations: { ...own.annotations, ...request.annotations },
    labels: { ...own.labels, ...request.labels },
    volumes: [...(request.volumes ?? []), ...(own.volumes ?? [])],
    containers,
    network_type: request.network_type || own.network_type,
    runtime_handler: request.runtime_handler || own.runtime_handler,
    namespace: request.namespace || own.namespace,
    instance_type: request.instance_type || own.instance_type,
  };
}
