/**
 * Finds a node with enough disk space for a build, and with guests and memory for its steps. A
 * leader that lacks any leaves the job to the other nodes while one of them may have it. The job
 * lists the nodes that were tried.
 */
import {
  AppError,
  BUILDING_PHASES,
  type JobRecord,
  type NodeFact,
  getPreferredArchitecture,
  isActiveJob,
  isAppError,
  listDecidingNodes,
  nodeCapabilities,
  parseStoredBuild,
  refusesGuestsOf,
  requiredCapability,
  runsArchitecture,
} from "../../../domain/index.ts";
import { type Nodes } from "../records/nodes.ts";

const CAPACITY_ERRORS = new Set(["disk_space_low", "storage_not_writable", "no_capacity"]);

/** Lists the nodes that may run steps. A node emulates only if no other runs the architecture. */
export function listBuilders(architecture: string, nodes: Nodes): string[] {
  const able = nodes.all().filter((node) => runsArchitecture(node, architecture));
  const prefers = (node: NodeFact) => getPreferredArchitecture(node) === architecture;
  return (listDecidingNodes(able).some(prefers) ? able.filter(prefers) : able).map(
    ({ node_id }) => node_id,
  );
}

/** Undefined if the job's architecture excludes no node. */
function findBuilders({ build, platform, architecture = platform }: JobRecord, nodes: Nodes) {
  return build === undefined || architecture === undefined
    ? undefined
    : listBuilders(architecture, nodes);
}

/** Reports whether the node would not run the steps of the job's project. */
const refusesSteps = (job: JobRecord, node: NodeFact | undefined): boolean =>
  job.build !== undefined && refusesGuestsOf(node ?? {}, job, job.architecture ?? job.platform);

/** Nodes that could build it, according to their facts. */
function othersFor(job: JobRecord, nodes: Nodes, neededBytes = 0): NodeFact[] {
  const build = parseStoredBuild(job);
  const builders = findBuilders(job, nodes);
  return nodes.all().filter((node) => {
    const { node_id, healthy, drained, storage } = node;
    if (builders?.includes(node_id) === false || refusesSteps(job, node)) return false;
    const canBuild = build === undefined || nodeCapabilities(node)[requiredCapability(build)];
    const isThere = healthy && !drained && node_id !== nodes.self && canBuild;
    const hasCapacity = storage.mode !== "delete_only" && storage.free_bytes >= neededBytes;
    return isThere && hasCapacity && job.no_room_on?.includes(node_id) !== true;
  });
}

/** Reports whether this node lacks the capacity, architecture or isolation, and another may have them. */
export const isLeftToOthers = (job: JobRecord, nodes: Nodes): boolean =>
  (job.no_room_on?.includes(nodes.self) === true ||
    findBuilders(job, nodes)?.includes(nodes.self) === false ||
    refusesSteps(job, nodes.get(nodes.self))) &&
  othersFor(job, nodes).length > 0;

/** Reports whether a run ended because there was too little disk space or memory. */
const lacksCapacity = (job: JobRecord, error: unknown): error is AppError =>
  isAppError(error) && CAPACITY_ERRORS.has(error.code) && BUILDING_PHASES.includes(job.phase);

/** Reports whether the steps of a build need another driver than this node's. */
const lacksGuests = (job: JobRecord, error: unknown): error is AppError =>
  job.build !== undefined &&
  isAppError(error, "driver_unsupported") &&
  BUILDING_PHASES.includes(job.phase);

/**
 * Returns the job as it is left to the other nodes, or undefined if it has to end with that error.
 */
export function leftToOthers(
  job: JobRecord | undefined,
  error: unknown,
  nodes: Nodes,
): JobRecord | undefined {
  if (job === undefined || !isActiveJob(job)) return undefined;
  if (!lacksCapacity(job, error) && !lacksGuests(job, error)) return undefined;
  // Nodes publish their free disk space, but not their memory.
  const needed = error.code === "no_capacity" ? 0 : Number(error.meta["needed"] ?? 0);
  if (othersFor(job, nodes, needed).length === 0) return undefined;
  return { ...job, no_room_on: [...new Set([...(job.no_room_on ?? []), nodes.self])] };
}

/** Returns the job's final error. If capacity was short, the message covers all nodes. */
export function endWith(job: JobRecord, error: unknown, nodes: Nodes): unknown {
  if (!lacksCapacity(job, error) || nodes.all().length < 2) return error;
  const message = `no node has capacity for the build; ${error.message}`;
  const code = error.code === "no_capacity" ? error.code : "disk_space_low";
  return new AppError(code, message, { cause: error, meta: error.meta });
}
