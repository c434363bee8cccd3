/** Shared by the commands of a sequence: requests to the cluster, and their allowed responses. */
import type { ErrorCode, RedoRequest } from "../../../src/domain/index.ts";
import type { Cluster, Outcome, State } from "./model.ts";

/** Selects one of the existing objects by a drawn number. */
export interface Choice {
  readonly node: number;
  readonly first: number;
  readonly second: number;
}

export interface Input {
  readonly state: State;
  readonly cluster: Cluster;
  readonly choice: Choice;
  /** Selects the node that receives the request. */
  readonly node: string;
}

/** Runs the command and returns the allowed next states. */
export type Act = (input: Input) => Promise<readonly State[]>;

const IMAGES = ["registry.sim/app:1", "registry.sim/app:2"];

export const pick = (from: readonly string[] | object, index: number): string => {
  const all = Array.isArray(from) ? (from as readonly string[]) : Object.keys(from);
  return all[index % all.length] ?? "";
};
export const has = (all: object | readonly unknown[], least = 1): boolean =>
  Object.keys(all).length >= least;
/** Templates and snapshots. */
export const listIds = ({ templates, snapshots }: State): string[] => [
  ...Object.keys(templates),
  ...Object.keys(snapshots),
];
export const errorCode = (outcome: Outcome<unknown> | undefined): ErrorCode | "ok" =>
  outcome !== undefined && "code" in outcome ? outcome.code : "ok";

/** @throws Error for any other response */
export function expectCode(
  what: string,
  outcome: Outcome<unknown> | undefined,
  ...allowed: (ErrorCode | "ok")[]
): boolean {
  const code = errorCode(outcome);
  if (!allowed.includes(code)) throw new Error(`${what}: ${code}, not ${allowed.join(" or ")}`);
  return code === "ok";
}

/** @throws Error unless the response is a value */
export function expectValue<T>(what: string, outcome: Outcome<T> | undefined): T {
  if (outcome === undefined || "code" in outcome) {
    throw new Error(`${what}: ${errorCode(outcome)}, not ok`);
  }
  return outcome.value;
}

/** Returns the id of the job's template when the job is READY. @throws Error if the job fails */
export async function madeBy(
  cluster: Cluster,
  outcome: Outcome<{ readonly job_id: string }> | undefined,
): Promise<string> {
  const job = await cluster.jobEnd(expectValue("asking for a job", outcome).job_id);
  if (job?.status !== "READY") throw new Error(job?.error_message ?? "its job is gone");
  return job.template_id;
}

export const create = (cluster: Cluster, node: string, image: number) =>
  cluster
    .servicesAt(node)
    .templates.createFromImage(
      { source_image_ref: pick(IMAGES, image), writable_layer_size: "1Gi" },
      cluster.context("model"),
    );

/** Submits a prepared request that uses the template's root filesystem. */
export function createPrepared(cluster: Cluster, node: string, like: string) {
  const { daemon } = cluster.node(node);
  const {
    template_id: _id,
    request_id: _request,
    ...request
  } = daemon?.core.services.templates.storedRequest(like) ?? {};
  const annotations = { ...request.annotations };
  delete annotations["cube.master.appsnapshot.template.id"];
  return cluster
    .servicesAt(node)
    .templates.create({ ...request, annotations }, cluster.context("model"));
}

export async function removal(
  cluster: Cluster,
  state: State,
  node: string,
  id: string,
  options: { readonly force?: boolean } = {},
): Promise<void> {
  const services = cluster.servicesAt(node);
  const context = cluster.context("model");
  if (id in state.snapshots) await services.snapshots.delete(id, {}, context);
  else await services.templates.delete(id, options, context);
}

export const redo = (cluster: Cluster, node: string, id: string, request: RedoRequest = {}) =>
  cluster.servicesAt(node).templates.redo(id, request, cluster.context("model"));
export const commit = (cluster: Cluster, node: string, sandbox: string) =>
  cluster.servicesAt(node).snapshots.commit({ sandbox_id: sandbox }, cluster.context("model"));
export const snapshot = (cluster: Cluster, node: string, sandbox: string) =>
  cluster.servicesAt(node).snapshots.create(sandbox, {}, cluster.context("model"));
export const rollback = (cluster: Cluster, node: string, sandbox: string, to: string) =>
  cluster
    .servicesAt(node)
    .snapshots.rollback(sandbox, { snapshot_id: to }, cluster.context("model"));
export const acquire = (
  cluster: Cluster,
  by: string,
  ref: { readonly at: string; readonly sandbox: string; readonly on: string },
) =>
  cluster
    .servicesAt(by)
    .refs.acquire(
      { snapshot_id: ref.on, sandbox_id: ref.sandbox, node_id: ref.at },
      cluster.context("model"),
    );

export const moved = (state: State, sandbox: string, on: string): State => {
  const { node = "" } = state.sandboxes[sandbox] ?? {};
  return { ...state, sandboxes: { ...state.sandboxes, [sandbox]: { node, on } } };
};

/** Reports whether a sandbox can run on it there. */
export const isHeldBy = (cluster: Cluster, node: string, id: string): boolean =>
  cluster.node(node).daemon?.runtime.replicas.made(id) !== undefined;
