/** Keeps templates usable, and their jobs alive, when this node leaves. */
import {
  candidateOrder,
  errorText,
  getArchitecture,
  isActiveJob,
  isInService,
  isSandboxJob,
  mayHoldTemplate,
  runsArchitecture,
  timestampNow,
  type JobRecord,
  type NodeFact,
  type TemplateRecord,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { isPlacedOn } from "../../replicas/placement.ts";
import { listStaying, listSuccessors } from "./successors.ts";

export type TemplateDeps = NodeDeps<"clock" | "log" | "catalog" | "records" | "nodes">;

const isServed = (template: TemplateRecord | undefined): template is TemplateRecord =>
  template?.kind === "template" && isInService(template);

const mayRun = (node: NodeFact, template: TemplateRecord): boolean =>
  mayHoldTemplate(node, template) ||
  (template.on_demand !== true && template.desired_nodes.includes(node.node_id));

/** Prefers the node that is most like this one, because sandboxes may ask for its labels. */
function chooseReplacement(deps: TemplateDeps, self: NodeFact, template: TemplateRecord) {
  const able = listSuccessors(deps).filter(
    (node) =>
      node.driver === self.driver && runsArchitecture(node, getArchitecture(template.request)),
  );
  const countShared = (nodeId: string): number =>
    Object.entries(deps.nodes.get(nodeId)?.labels ?? {}).filter(
      ([key, value]) => self.labels?.[key] === value,
    ).length;
  const nodeIds = able.map(({ node_id }) => node_id);
  const ordered = candidateOrder(template.template_id, nodeIds);
  return ordered.sort((a, b) => countShared(b) - countShared(a))[0];
}

/**
 * Adds one successor to the nodes of each template that is limited to leaving nodes. That node then
 * makes a replica, and can take the template's sandboxes.
 * @returns the reasons of failures
 */
export async function extendScopes(deps: TemplateDeps, signal: AbortSignal): Promise<string[]> {
  const { records, nodes, clock, log } = deps;
  const self = nodes.get(nodes.self);
  const findAddition = (template: TemplateRecord | undefined): string | undefined => {
    if (self === undefined || !isServed(template)) return undefined;
    if ((template.distribution_scope ?? []).length === 0 || !mayRun(self, template))
      return undefined;
    if (listStaying(deps).some((node) => mayRun(node, template))) return undefined;
    return chooseReplacement(deps, self, template);
  };
  const failures: string[] = [];
  for (const { template_id } of [...records.list("template")].filter(findAddition)) {
    signal.throwIfAborted();
    try {
      const updated_at = timestampNow(clock);
      const changed = await records.update("template", template_id, (now) => {
        const added = findAddition(now);
        if (now === undefined || added === undefined) return undefined;
        const distribution_scope = [...(now.distribution_scope ?? []), added].sort();
        return { ...now, distribution_scope, updated_at };
      });
      const fields = { template_id, nodes: changed?.distribution_scope };
      log.info("a template that was limited to leaving nodes has got another node", fields);
    } catch (error) {
      failures.push(`template ${template_id} has no other node yet: ${errorText(error)}`);
    }
  }
  return failures;
}

/** Names the templates that start only here, although a successor should have a replica. */
export function listAwaitedReplicas(deps: TemplateDeps): string[] {
  const { catalog, records, nodes } = deps;
  const successors = listSuccessors(deps);
  return [...catalog.list("replica", { owner: nodes.self })].flatMap(({ id, value }) => {
    const template = records.get("template", id);
    if (value?.status !== "READY" || !isServed(template) || template.on_demand === true) return [];
    const placed = successors.filter((node) => isPlacedOn(template, node));
    const replicas = placed.map(({ node_id }) => catalog.get(node_id, "replica", id)?.value);
    if (placed.length === 0 || replicas.some((replica) => replica?.status === "READY")) return [];
    const failed = replicas.find((replica) => replica?.phase === "FAILED");
    const why = failed ? `: it has failed on ${failed.node_id}: ${failed.error_message ?? ""}` : "";
    return `template ${id} is not ready on another node yet${why}`;
  });
}

/** An import reads from a connection to this node, and a registry's password is only in its memory. */
const readsFromHere = (job: JobRecord): boolean =>
  job.artifact_status !== "READY" &&
  (job.operation === "IMPORT" || job.request?.registry_username !== undefined);

/** Names the jobs that no other node can continue. Other nodes have taken the rest at the drain. */
export const listAwaitedJobs = ({ records, nodes: { self } }: TemplateDeps): string[] =>
  [...records.list("job")]
    .filter(isActiveJob)
    .filter((job) =>
      isSandboxJob(job) ? job.node_id === self : job.submitted_to === self && readsFromHere(job),
    )
    .map(({ job_id }) => `job ${job_id} still needs this node`);
