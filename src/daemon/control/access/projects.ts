/** Projects: creates and changes them by quorum, and finds them in this node's catalog. */
import { isDeepStrictEqual } from "node:util";
import {
  PROJECTS,
  AppError,
  projectNameSchema,
  timestampNow,
  findCarriedId,
  type Project,
  type ProjectRecord,
  type ProjectService,
  type ChangeProjectRequest,
  type ProjectPolicy,
  assertDriverEnforces,
  nodeCapabilities,
  normalizePolicy,
  toPolicy,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { WithName } from "./name-turns.ts";
import type { WithinLimit } from "../limits/reservations.ts";

export interface Projects extends Pick<ProjectService, "list" | "get" | "create" | "change"> {
  /** From memory, and cheap enough for every request. */
  find(name: string): Project | undefined;
  /**
   * Also finds a project that another node has created a moment ago.
   * @throws AppError project_not_found, no_quorum
   */
  read(name: string): Promise<Project>;
  /** Calls the listener when this node learns of a change. `find` then has the new project. */
  onChange(listener: (name: string) => void): () => void;
}

export interface ProjectDeps extends NodeDeps<"clock" | "catalog" | "records" | "nodes"> {
  readonly withName: WithName;
  readonly withinLimit: WithinLimit;
}

function notFound(name: string): never {
  throw new AppError("project_not_found", `project ${JSON.stringify(name)} not found`);
}

export function createProjects(deps: ProjectDeps): Projects {
  const { catalog, records, clock, nodes } = deps;
  const find = (name: string): Project | undefined => records.get("project", name)?.project;
  const read = async (name: string): Promise<Project> => {
    if (!projectNameSchema.safeParse(name).success) notFound(name);
    return find(name) ?? (await records.read("project", name))?.project ?? notFound(name);
  };
  const checkPolicy = <T extends ChangeProjectRequest>(given: T, present?: ProjectPolicy): T => {
    const request = normalizePolicy(given, present);
    const policy = toPolicy(request);
    if (policy === undefined) return request;
    for (const node of nodes.all()) {
      const name = `${node.driver} of node ${node.node_id}`;
      assertDriverEnforces({ name, capabilities: nodeCapabilities(node) }, policy);
    }
    return request;
  };

  return {
    list: () =>
      records
        .index(PROJECTS)
        .list()
        .flatMap(({ project }) => project ?? []),
    find,
    get: (name) => find(name) ?? notFound(name),
    read,
    onChange: (listener) =>
      catalog.subscribe((entry) => {
        const name = findCarriedId("project", entry);
        if (name !== undefined) listener(name);
      }),
    async create(request, { actor }) {
      const { name } = request;
      const project = {
        ...checkPolicy(request),
        created_at: timestampNow(clock),
        created_by: actor.slice(0, 256),
      };
      let isProposed = false;
      const add = (record: ProjectRecord | undefined) => {
        if (record === undefined) {
          isProposed = true;
          return { project };
        }
        // A retried proposal finds its own earlier write.
        if (isProposed && record.project?.created_at === project.created_at) return undefined;
        const takenBy = record.project === undefined ? "a deleted project" : "a project";
        throw new AppError("project_name_taken", `${name} is the name of ${takenBy}`);
      };
      await deps.withName("project", name, () =>
        deps.withinLimit({ kind: "project" }, name, () => records.update("project", name, add)),
      );
      return project;
    },
    async change(name, request) {
      await read(name);
      let proposed: Project | undefined;
      const written = await records.update("project", name, (record) => {
        const { project } = record ?? {};
        // A retried proposal finds its own earlier write, in which a removed rule is missing.
        if (project === undefined || isDeepStrictEqual(project, proposed)) return undefined;
        proposed = { ...project, ...checkPolicy(request, project) };
        return { project: proposed };
      });
      return written?.project ?? notFound(name);
    },
  };
}
