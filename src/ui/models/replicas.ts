/** Texts about the state of a template and its replicas. Pure. */
import {
  type JobInfo,
  type NodeFact,
  type ReplicaStatus,
  type TemplateInfo,
  type TemplateWhy,
  describeReplicaState,
  isActiveJob,
  isInService,
  replicaState,
} from "../../domain/index.ts";
import {
  absoluteTime,
  count,
  formatDuration,
  formatSize,
  parseTime,
  shortList,
} from "../frame/format.ts";
import { status, type Status } from "../frame/status.ts";
import { jobSentence, phaseWord } from "./jobs.ts";
import { failure, sentence } from "./templates.ts";

/** Ids of the nodes that can serve. A dead node's last report still calls its replica ready. */
export type HealthyNodes = ReadonlySet<string>;

export const listHealthy = (nodes: readonly NodeFact[]): HealthyNodes =>
  new Set(nodes.flatMap(({ node_id, healthy }) => (healthy ? node_id : [])));

/** Summarises the template's state, with the reason if it is not ready. */
export function templateSentence(
  template: TemplateInfo,
  job: JobInfo | undefined,
  healthy: HealthyNodes,
  now: number,
): string {
  if (job !== undefined && isActiveJob(job)) return jobSentence(job, now);
  const state = stateSentence(template, healthy);
  if (!isInService(template)) return state;
  const list = (has: (replica: ReplicaStatus) => boolean) =>
    shortList(template.replicas.filter(has).map(({ node_id }) => node_id));
  const stale = list((replica) => describeReplicaState(replica) === "STALE");
  const away = list(({ node_id }) => !healthy.has(node_id));
  return [
    state,
    stale && `Stale on ${stale}, where the saved memory cannot run any more.`,
    away && `Not available on unhealthy nodes: ${away}.`,
    retentionText(template),
  ]
    .filter(Boolean)
    .join(" ");
}

function stateSentence(template: TemplateInfo, healthy: HealthyNodes): string {
  const { ready, wanted } = replicaCounts(template, healthy);
  const nodes = `${ready} of ${count(wanted, "node")}`;
  if (template.on_demand === true && isInService(template)) return onDemandSentence(template);
  switch (template.status) {
    case "READY":
      return `Ready on ${nodes}${ready > 0 ? ": sandboxes start from its snapshot" : ""}.`;
    case "PARTIALLY_READY":
      return `Partially ready: ${nodes}. ${firstFailure(template)}`;
    case "FAILED":
      return `Failed: ${failure(template.last_error)}.`;
    case "DELETING":
      return "Being deleted on all nodes.";
    default:
      return "Accepted; the build has not started yet.";
  }
}

function onDemandSentence(template: TemplateInfo): string {
  const { status, last_error, desired_nodes } = template;
  if (template.image_state === "dropped")
    return `Its image was dropped to free disk space, and the next start pulls it again.`;
  const state = status === "READY" ? "Ready on demand" : `Partially ready: ${last_error}`;
  return `${state}. Holders of the image: ${desired_nodes.join(", ")}; other nodes fetch what their sandboxes read.`;
}

function retentionText({ retention }: TemplateInfo): string {
  const at = parseTime(retention?.due_at ?? "");
  if (at === undefined) return "";
  return `Retention deletes it ${absoluteTime(at)} unless it is used, tagged or protected.`;
}

const serves = (replica: ReplicaStatus, healthy: HealthyNodes): boolean =>
  describeReplicaState(replica) === "READY" && healthy.has(replica.node_id);

/** Number of ready replicas, and of nodes that should have one. */
export function replicaCounts(
  template: TemplateInfo,
  healthy: HealthyNodes,
): { ready: number; wanted: number } {
  const ready = template.replicas.filter((replica) => serves(replica, healthy)).length;
  return { ready, wanted: Math.max(template.desired_nodes.length, template.replicas.length) };
}

function firstFailure(template: TemplateInfo): string {
  const failed = template.replicas.find((replica) => (replica.error_message ?? "") !== "");
  if (failed === undefined) return "The other nodes have not reported yet.";
  const phase = failed.last_error_phase ?? failed.phase;
  return `${failed.node_id} failed at ${phaseWord(phase).toLowerCase()}: ${failure(failed.error_message ?? "")}.`;
}

/** Template or snapshot with its replicas. */
export interface Replicated extends Pick<
  TemplateInfo,
  "template_id" | "kind" | "desired_nodes" | "on_demand"
> {
  readonly status: string;
  readonly replicas: readonly ReplicaStatus[];
}

export interface ReplicaView {
  readonly nodeId: string;
  readonly goal: string;
  readonly actual: Status;
  readonly compat: Status | undefined;
  readonly versions: string;
  readonly timings: string;
  readonly error: string;
  /** True if the replica has failed or is stale, which a redo repairs. */
  readonly wantsRedo: boolean;
  readonly isReady: boolean;
}

/** Wanted and actual state on each node that should have or still has a replica. */
export function replicaViews(template: Replicated, healthy: HealthyNodes): readonly ReplicaView[] {
  const nodes = new Set([
    ...template.desired_nodes,
    ...template.replicas.map((replica) => replica.node_id),
  ]);
  return [...nodes].map((nodeId) => {
    const replica = template.replicas.find((entry) => entry.node_id === nodeId);
    const wanted = template.desired_nodes.includes(nodeId) && template.status !== "DELETING";
    return {
      nodeId,
      goal: wanted ? "Ready" : template.on_demand === true ? "On demand" : "Absent",
      actual: status(healthy.has(nodeId) ? actualState(replica, wanted) : "UNHEALTHY"),
      compat: replica?.compat_status === undefined ? undefined : status(replica.compat_status),
      versions: replica === undefined ? "" : boundVersions(replica),
      timings: timingsText(replica?.timings ?? {}),
      error: replica?.error_message ?? "",
      isReady: !wanted || (replica !== undefined && serves(replica, healthy)),
      wantsRedo:
        template.kind === "template" &&
        replica !== undefined &&
        (replicaState(replica) === "FAILED" || replica.compat_status === "STALE"),
    };
  });
}

function actualState(replica: ReplicaStatus | undefined, isWanted: boolean): string {
  if (replica === undefined) return isWanted ? "PENDING" : "MISSING";
  return describeReplicaState(replica) === "STALE" ? "STALE" : replica.phase;
}

const boundVersions = (replica: ReplicaStatus): string =>
  [
    ["guest", replica.guest_image_version],
    ["agent", replica.agent_version],
    ["kernel", replica.kernel_version],
  ]
    .filter(([, version]) => (version ?? "") !== "")
    .map(([name, version]) => `${name ?? ""} ${version ?? ""}`)
    .join(" · ");

/** For example `first answer 3.6 s · flush 0.2 s`, in the order of measurement. */
export const timingsText = (timings: Readonly<Record<string, number>>): string =>
  Object.entries(timings)
    .map(([step, ms]) => `${step.replace(/_ms$/, "").replaceAll("_", " ")} ${formatDuration(ms)}`)
    .join(" · ");

/** Summarises on how many nodes the template is not ready. */
export function notReady(why: TemplateWhy): string {
  const left = why.nodes.filter((node) => !node.ready).length;
  const all = count(why.nodes.length, "node");
  return left === 0 ? `It is ready on all of ${all}.` : `It is not ready on ${left} of ${all}.`;
}

/** Describes the state on one node, with the reason first. */
export function nodeWhy(node: TemplateWhy["nodes"][number]): string[] {
  const disk = `${formatSize(node.free_bytes)} free, storage ${node.storage_mode}`;
  return [
    node.ready ? "Sandboxes can be started there." : sentence(node.why),
    ...(node.error_message === "" ? [] : [`Last error: ${failure(node.error_message)}.`]),
    ...(node.phase === "" ? [] : [`Its replica is at ${phaseWord(node.phase).toLowerCase()}.`]),
    node.wanted ? "It should have a replica." : "It needs no replica.",
    node.holds_artifact ? "The root filesystem is there." : "The root filesystem is not there.",
    `Compat ${status(node.compat_status).word.toLowerCase()}; ${node.driver} driver; ${disk}.`,
  ];
}
