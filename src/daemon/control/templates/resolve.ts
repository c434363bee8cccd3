/** Chooses the replica for a sandbox, from memory. */
import {
  AppError,
  CLUSTER,
  EMULATION_HINT,
  type OwnStart,
  type ReplicaStatus,
  type ResolveInput,
  type ResolveResult,
  type SandboxRequest,
  type TemplateRecord,
  type TemplateService,
  chooseReplica,
  chooseVariant,
  describeUnrun,
  getArchitecture,
  isAppError,
  listDecidingNodes,
  listVariantIds,
  mergeRequest,
  requireVariant,
  runsArchitecture,
  whyNoReplica,
  withReplicasOnDemand,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withoutRecord } from "../jobs/find-jobs.ts";
import { findFormerName } from "../records/former-name.ts";
import { type Nodes } from "../records/nodes.ts";

export interface ResolveDeps extends NodeDeps<"clock" | "catalog" | "records" | "nodes"> {
  readonly templates: Pick<TemplateService, "get">;
  readonly onResolveStage: (stage: string, milliseconds: number) => void;
  readonly onResolveEnd: (milliseconds: number) => void;
}

/** Adds to a missing replica that it is on its way. */
function chooseOrExplain({ catalog, nodes }: ResolveDeps, input: ResolveInput): ReplicaStatus {
  try {
    return chooseReplica(input);
  } catch (error) {
    if (!isAppError(error, "template_has_no_ready_replica")) throw error;
    const why = whyNoReplica(input, findFormerName(catalog, nodes));
    if (why === undefined) throw error;
    const meta = { ...error.meta, hint: why.hint };
    throw new AppError(error.code, `${error.message}: ${why.reason}`, { meta });
  }
}

/** Prefers the nodes that have a replica to those that would have to make one. */
function chooseOnDemand(deps: ResolveDeps, input: ResolveInput): ReplicaStatus {
  try {
    return chooseReplica(input);
  } catch (error) {
    if (!isAppError(error)) throw error;
    const { nodes } = deps;
    const named = input.preferredNodeId && [nodes.get(input.preferredNodeId) ?? []].flat();
    return chooseOrExplain(deps, withReplicasOnDemand(input, named || nodes.all()));
  }
}

/** Returns the template, or its variant for the requested architecture or node. */
function chooseRecord(
  { catalog, nodes }: ResolveDeps,
  template: TemplateRecord,
  request: SandboxRequest,
): TemplateRecord {
  const { architecture, preferred_node_id: nodeId, distribution_scope: scope } = request;
  const get = (id: string) => catalog.get(CLUSTER, "template", id)?.value;
  const wanted =
    architecture === undefined ? undefined : requireVariant(template, architecture, get);
  if (!nodeId) {
    if (wanted !== undefined || listVariantIds(template).length === 0) return wanted ?? template;
    const available = listDecidingNodes(nodes.all(), scope);
    const node = available.find(({ node_id }) => node_id === nodes.self) ?? available[0];
    return (node && chooseVariant(template, node, get)) ?? template;
  }
  const node = catalog.get(nodeId, "node", nodeId)?.value;
  const chosen = wanted ?? (node && chooseVariant(template, node, get)) ?? template;
  const needed = getArchitecture(chosen.request);
  if (node === undefined || runsArchitecture(node, needed)) return chosen;
  throw new AppError("template_has_no_ready_replica", `node ${nodeId} ${describeUnrun(needed)}`, {
    meta: { hint: EMULATION_HINT },
  });
}

function runStages(deps: ResolveDeps, request: SandboxRequest, start?: OwnStart): ResolveResult {
  const { catalog, templates, clock } = deps;
  const began = clock.monotonic();
  const wanted = (
    request.template_id ??
    request.annotations?.["cube.master.appsnapshot.template.id"] ??
    ""
  ).trim();
  if (wanted === "") {
    throw new AppError("template_id_required", "template id is required", {
      meta: { errors: [{ pointer: "/template_id", detail: "must not be blank" }] },
    });
  }
  const known = catalog.get(CLUSTER, "template", wanted)?.value;
  const id = known?.template_id ?? templates.get(wanted).template_id;
  const named = known ?? catalog.get(CLUSTER, "template", id)?.value;
  if (named === undefined) throw withoutRecord(deps.records, id, "template_has_no_ready_replica");
  const template = chooseRecord(deps, named, request);
  const located = clock.monotonic();
  deps.onResolveStage("request", located - began);
  const nodes = new Map<string, NonNullable<ReturnType<Nodes["get"]>>>();
  const all = [];
  for (const { value } of catalog.list("replica", { id: template.template_id })) {
    if (value === undefined) continue;
    all.push(value);
    const node = deps.nodes.get(value.node_id);
    if (node !== undefined) nodes.set(node.node_id, node);
  }
  const choose = template.on_demand === true ? chooseOnDemand : chooseOrExplain;
  const replica = choose(deps, {
    template,
    replicas: all,
    nodes,
    selfId: deps.nodes.self,
    start,
    ...(request.preferred_node_id === undefined
      ? {}
      : { preferredNodeId: request.preferred_node_id }),
    ...(request.distribution_scope === undefined ? {} : { scope: request.distribution_scope }),
  });
  const chosen = clock.monotonic();
  deps.onResolveStage("locality", chosen - located);
  const result: ResolveResult = {
    template_id: template.template_id,
    kind: template.kind,
    node_id: replica.node_id,
    replica,
    request: { ...mergeRequest(request, template.request), template_id: template.template_id },
  };
  deps.onResolveStage("bind", clock.monotonic() - chosen);
  return result;
}

export function resolveTemplate(
  deps: ResolveDeps,
  request: SandboxRequest,
  start?: OwnStart,
): ResolveResult {
  const began = deps.clock.monotonic();
  try {
    return runStages(deps, request, start);
  } finally {
    deps.onResolveEnd(deps.clock.monotonic() - began);
  }
}
