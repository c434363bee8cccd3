/**
 * The services as the tokens of one project see them. Every dialect and the page get these instead
 * of the real ones, so routes need no checks of their own. A method that is not listed is refused:
 * a new one stays the operator's until it is added here or in a file that this one imports.
 */
import { AppError, mapServices, type NodeFact, type Services } from "../../../domain/index.ts";
import { projectEvents } from "./project-events.ts";
import {
  projectNetworks,
  projectSandboxes,
  projectSecrets,
  projectVolumes,
} from "./project-sandboxes.ts";
import { projectRefs, projectSnapshots } from "./project-snapshots.ts";
import { projectTags } from "./project-tags.ts";
import { projectArtifacts, projectTemplates, projectJobs } from "./project-templates.ts";
import { ProjectScope } from "./project-scope.ts";

type Offered = { readonly [Noun in keyof Services]?: Partial<Services[Noun]> };

/** What a client needs to choose a node. Fields are picked by name: others count all projects. */
function publicFact(node: NodeFact): NodeFact {
  const { usage_pct, total_bytes, free_bytes, mode, last_updated_at } = node.storage;
  return {
    node_id: node.node_id,
    data_id: node.data_id,
    node_ip: node.node_ip,
    address: node.address,
    instance_type: node.instance_type,
    version: node.version,
    started_at: node.started_at,
    healthy: node.healthy,
    drained: node.drained,
    labels: node.labels,
    driver: node.driver,
    driver_capabilities: node.driver_capabilities,
    features: node.features,
    record_level: node.record_level,
    driver_detail: "",
    guest_image_version: node.guest_image_version,
    agent_version: node.agent_version,
    kernel_version: node.kernel_version,
    versions_extra: node.versions_extra,
    ...(node.architectures && { architectures: node.architectures }),
    cpu_count: node.cpu_count,
    memory_bytes: node.memory_bytes,
    storage: { usage_pct, total_bytes, free_bytes, mode, last_updated_at, last_error: "" },
  };
}

function listOffered(scope: ProjectScope): Offered {
  const { project, services } = scope;
  const { bundles, history, nodes, projects, pruning, status, storage, usage } = services;
  const own = (name: string): string => {
    if (name === project) return name;
    throw new AppError("project_not_found", `project ${JSON.stringify(name)} not found`);
  };
  return {
    templates: projectTemplates(scope),
    tags: projectTags(scope),
    jobs: projectJobs(scope),
    artifacts: projectArtifacts(scope),
    snapshots: projectSnapshots(scope),
    sandboxes: projectSandboxes(scope),
    volumes: projectVolumes(scope),
    networks: projectNetworks(scope),
    secrets: projectSecrets(scope),
    refs: projectRefs(scope),
    events: projectEvents(scope),
    // No import: a bundle chooses the ids of its artifacts, and QEMU would load its device state.
    bundles: { export: async (id, context) => bundles.export(scope.ownTemplateId(id), context) },
    pruning: {
      listBuildCache: (context) => pruning.listBuildCache(context),
      prune: (request, context) => pruning.prune(request, context),
    },
    storage: {
      // What a deletion frees would show whether another project has the same image or base.
      measureTemplate: async (id) =>
        storage.measureTemplate(scope.template(id).template_id, { withFreed: false }),
    },
    nodes: { list: () => nodes.list().map(publicFact), get: (id) => publicFact(nodes.get(id)) },
    projects: { list: () => [projects.get(project)], get: (name) => projects.get(own(name)) },
    usage: {
      quota: async (name) => usage.quota(own(name)),
      report: async (request) =>
        usage.report({ ...request, project: own(request.project ?? project) }),
    },
    history: {
      read: async (request) =>
        history.read({ ...request, project: own(request.project ?? project) }),
      ofSandbox: async (id, range) =>
        history.ofSandbox(scope.sandbox(id, { all: true }).sandbox_id, range),
    },
    status: { caughtUp: async () => status.caughtUp?.() },
  };
}

export function createProjectServices(services: Services, project: string): Services {
  const offered = listOffered(new ProjectScope(services, project));
  const refuse = (): never => {
    const why = `this concerns the whole cluster, and the token belongs to the project ${project}`;
    throw new AppError("forbidden", why);
  };
  return mapServices(services, (noun, name) => {
    const own: object = offered[noun] ?? {};
    if (Object.hasOwn(own, name)) return Reflect.get(own, name);
    return Reflect.get(services[noun], name) === undefined ? undefined : refuse;
  });
}
