/** Summarises the node and its cluster for the status page: counts, running jobs, and problems. */
import {
  clusterAttention,
  compatAttention,
  driverAttention,
  failedBuilds,
  isActiveJob,
  isAppError,
  resnapshotAttention,
  storageAttention,
  warningAttention,
  qualifiedName,
  type Attention,
  type Build,
  type JobInfo,
  type JobRecord,
  type NodeFact,
  type Overview,
  type Services,
} from "../../../domain/index.ts";

export interface OverviewDeps {
  readonly services: Services;
  readonly now: number;
  /** Templates and snapshots, in any order. */
  readonly builds: readonly Build[];
  readonly jobs: readonly JobRecord[];
  /** Number of sandboxes on all members. */
  readonly sandboxes: number;
  readonly getJob: (jobId: string) => JobRecord | undefined;
  /** True if the configuration makes this a node that runs no sandboxes. */
  readonly rootfsOnly: boolean;
}

const countBy = <T>(items: readonly T[], of: (item: T) => string): Record<string, number> => {
  const counts: Record<string, number> = {};
  for (const item of items) counts[of(item)] = (counts[of(item)] ?? 0) + 1;
  return counts;
};

export function createOverview(deps: OverviewDeps): Overview {
  const { services, builds, jobs, getJob, rootfsOnly } = deps;
  const node = services.nodes.get("self");
  const failed = failedBuilds(builds, getJob);
  const templates = builds.filter(({ kind }) => kind === "template");
  const problems = [
    ...clusterProblems(services, builds, deps.now),
    ...nodeProblems(services, node, rootfsOnly),
    ...failed.attention,
  ];
  return {
    node,
    templates: countBy(templates, ({ status }) => status),
    jobs: countBy(jobs, ({ status }) => status),
    sandboxes: deps.sandboxes,
    active_jobs: activeJobs(services, jobs),
    attention: problems.filter(({ isPassing }) => !isPassing),
    passing: problems.filter(({ isPassing }) => isPassing),
    settled: failed.settled,
  };
}

/** Newest first. */
const activeJobs = (services: Services, jobs: readonly JobRecord[]): JobInfo[] =>
  jobs
    .filter(isActiveJob)
    .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))
    .flatMap(({ job_id }) => {
      try {
        return [services.jobs.get(job_id)];
      } catch (error) {
        if (isAppError(error, "job_not_found")) return [];
        throw error;
      }
    });

function clusterProblems(services: Services, builds: readonly Build[], now: number): Attention[] {
  const cluster = services.cluster.view();
  const resnapshot = services.compat.resnapshot();
  const id = resnapshot.failure?.template_id;
  const { project, display_name = "" } = builds.find(({ template_id }) => template_id === id) ?? {};
  const name = display_name && qualifiedName(project, display_name);
  return [
    ...clusterAttention(cluster, now),
    ...warningAttention(cluster),
    ...resnapshotAttention(resnapshot, name),
    ...compatAttention(services.compat.matrix({ limit: 1 }).summary, resnapshot),
  ];
}

/** Problems of this node, and those that other members that are up report of themselves. */
function nodeProblems(services: Services, self: NodeFact, rootfsOnly: boolean): Attention[] {
  const { members } = services.cluster.view();
  const isUp = (id: string) =>
    members.some(({ node_id, liveness }) => node_id === id && liveness !== "dead");
  const others = services.nodes.list().filter(({ node_id: id }) => id !== self.node_id && isUp(id));
  return [
    ...storageAttention(self),
    ...driverAttention(self, rootfsOnly),
    // Whether another node should have a driver is a matter of its configuration.
    ...others.flatMap((node) => [...storageAttention(node), ...driverAttention(node, true)]),
  ];
}
