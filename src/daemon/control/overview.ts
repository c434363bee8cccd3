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
  type Attention,
  type Build,
  type JobInfo,
  type JobRecord,
  type NodeFact,
  type Overview,
  type Queries,
} from "../../domain/index.ts";

export interface OverviewDeps {
  readonly queries: Queries;
  /** Templates and snapshots, in any order. */
  readonly builds: readonly Build[];
  readonly jobs: readonly JobRecord[];
  readonly jobOf: (jobId: string) => JobRecord | undefined;
  /** True if the configuration makes this a node that runs no sandboxes. */
  readonly rootfsOnly: boolean;
}

const countBy = <T>(items: readonly T[], of: (item: T) => string): Record<string, number> => {
  const counts: Record<string, number> = {};
  for (const item of items) counts[of(item)] = (counts[of(item)] ?? 0) + 1;
  return counts;
};

export function createOverview(deps: OverviewDeps): Overview {
  const { queries, builds, jobs, jobOf, rootfsOnly } = deps;
  const node = queries.node("self");
  const failed = failedBuilds(builds, jobOf);
  const templates = builds.filter(({ kind }) => kind === "template");
  return {
    node,
    templates: countBy(templates, ({ status }) => status),
    jobs: countBy(jobs, ({ status }) => status),
    sandboxes: queries.sandboxes().length,
    active_jobs: activeJobs(queries, jobs),
    attention: [
      ...clusterProblems(queries, builds),
      ...nodeProblems(queries, node, rootfsOnly),
      ...failed.attention,
    ],
    settled: failed.settled,
  };
}

/** Newest first. */
const activeJobs = (queries: Queries, jobs: readonly JobRecord[]): JobInfo[] =>
  jobs
    .filter(isActiveJob)
    .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))
    .flatMap(({ job_id }) => {
      try {
        return [queries.job(job_id)];
      } catch (error) {
        if (isAppError(error, "job_not_found")) return [];
        throw error;
      }
    });

function clusterProblems(queries: Queries, builds: readonly Build[]): Attention[] {
  const cluster = queries.cluster();
  const resnapshot = queries.resnapshot();
  const id = resnapshot.failure?.template_id;
  const name = builds.find(({ template_id }) => template_id === id)?.display_name;
  return [
    ...clusterAttention(cluster),
    ...warningAttention(cluster),
    ...resnapshotAttention(resnapshot, name),
    ...compatAttention(queries.compat({ limit: 1 }).summary, resnapshot),
  ];
}

/** Problems of this node, and those that other members that are up report of themselves. */
function nodeProblems(queries: Queries, self: NodeFact, rootfsOnly: boolean): Attention[] {
  const { members } = queries.cluster();
  const isUp = (id: string) =>
    members.some(({ node_id, liveness }) => node_id === id && liveness !== "dead");
  const others = queries.nodes().filter(({ node_id: id }) => id !== self.node_id && isUp(id));
  return [
    ...storageAttention(self),
    ...driverAttention(self, rootfsOnly),
    // Whether another node should have a driver is a matter of its configuration.
    ...others.flatMap((node) => [...storageAttention(node), ...driverAttention(node, true)]),
  ];
}
