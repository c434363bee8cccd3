/**
 * Redo rebuilds a template's replicas. This file decides on which nodes and from which phase, and
 * what the template's record says during a redo and after a failed one.
 */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { invalidField } from "../base/field-problems.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import { frozenFor, misfit } from "../guest/compat/frozen.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { JobPhase } from "../records/job.ts";
import { isFailedReplica, latestGeneration, wantedGeneration } from "./replica.ts";
import type { ReplicaStatus, TemplateRecord } from "../records/template-schema.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { templateMachine } from "../records/template.ts";

export const REDO_MODES = ["ALL", "NODES", "FAILED_ONLY", "FAILED_NODES"] as const;
export type RedoMode = (typeof REDO_MODES)[number];

export const redoSchema = z.strictObject({
  request_id: shortTextSchema.optional(),
  redo_mode: z
    .enum(REDO_MODES)
    .optional()
    .describe("absent: derived from distribution_scope and failed_only"),
  distribution_scope: z
    .array(shortTextSchema)
    .max(1_000)
    .optional()
    .describe("node ids or addresses"),
  failed_only: z.boolean().optional(),
  memory_only: z
    .boolean()
    .optional()
    .describe("keep the root filesystem; fail if it would have to be rebuilt"),
  discard_memory: z
    .boolean()
    .optional()
    .describe("a commit gives up its sandbox's memory, and starts its image anew on all nodes"),
  registry_username: shortTextSchema.optional(),
  registry_password: z.string().max(4_096).optional(),
  wait: z.boolean().optional().describe("accepted and ignored: clients poll the job instead"),
});
export type RedoRequest = z.infer<typeof redoSchema>;

/** Effects of a redo that would start now. */
export interface RedoPreview {
  readonly mode: RedoMode;
  /** Nodes that would rebuild their replica, sorted. */
  readonly nodes: readonly string[];
  /** First phase to run. Results of earlier phases are kept. */
  readonly resume_phase: JobPhase;
  /** The new replicas continue from a commit's memory. */
  readonly keeps_memory?: boolean;
}

/**
 * Derives the mode of a request.
 * @throws AppError invalid_request when the mode contradicts the other fields
 */
export function deriveRedoMode(request: RedoRequest): RedoMode {
  const isScoped = (request.distribution_scope ?? []).length > 0;
  const isFailed = request.failed_only === true;
  const byFields = isFailed
    ? isScoped
      ? "FAILED_NODES"
      : "FAILED_ONLY"
    : isScoped
      ? "NODES"
      : "ALL";
  const mode = request.redo_mode ?? byFields;
  const wantsScope = mode === "NODES" || mode === "FAILED_NODES";
  const wantsFailed = mode === "FAILED_ONLY" || mode === "FAILED_NODES";
  if (wantsScope !== isScoped || (isFailed && !wantsFailed)) {
    const detail = wantsScope
      ? `${mode} needs nodes in distribution_scope`
      : `${mode} contradicts distribution_scope or failed_only`;
    throw new AppError("invalid_request", detail, {
      meta: { errors: [{ pointer: "/redo_mode", detail }] },
    });
  }
  if (request.discard_memory === true && mode !== "ALL")
    throw invalidField("/discard_memory", "needs a redo on all nodes, so that they stay alike");
  return mode;
}

/**
 * Chooses the nodes to work on, sorted.
 * @param candidates healthy nodes in the requested scope, or all that may hold the template
 * @throws AppError no_failed_template_replicas
 */
export function redoTargets(
  mode: RedoMode,
  candidates: readonly string[],
  replicas: Iterable<ReplicaStatus>,
): string[] {
  const targets = [...new Set(candidates)].sort();
  if (mode === "ALL" || mode === "NODES") return targets;
  const failed = new Set<string>();
  for (const replica of replicas) if (isFailedReplica(replica)) failed.add(replica.node_id);
  const chosen = targets.filter((node) => failed.has(node));
  if (chosen.length > 0) return chosen;
  throw new AppError("no_failed_template_replicas");
}

/** Chooses the first phase to run, from the last job and the replicas' failures. */
export function chooseResumePhase(
  latest: Pick<JobRecord, "phase"> | undefined,
  targets: readonly ReplicaStatus[],
): JobPhase {
  switch (latest?.phase) {
    case "PULLING":
    case "UNPACKING":
    case "BUILDING_EXT4":
    case "GENERATING_JSON":
      return "BUILDING_EXT4";
    case "DISTRIBUTING":
      return "DISTRIBUTING";
    case "CREATING_TEMPLATE":
    case "SNAPSHOTTING":
    case "REGISTERING":
      return "SNAPSHOTTING";
    default: {
      const lost = targets.some(
        (replica) =>
          isFailedReplica(replica) && (replica.redo ?? replica).last_error_phase === "DISTRIBUTING",
      );
      return lost ? "DISTRIBUTING" : "SNAPSHOTTING";
    }
  }
}

/** Refusals of an image that end once its login, signature or the node's policy is corrected. */
const CORRECTABLE: readonly (string | undefined)[] = [
  "registry_unauthorized",
  "image_not_allowed",
  "image_digest_required",
  "image_unsigned",
  "image_signature_invalid",
];

/**
 * @throws AppError redo_not_allowed when the image was never pulled, so there is nothing to redo
 */
export function assertRedoable(
  latest: Pick<JobRecord, "phase" | "operation" | "job_id" | "error_code"> | undefined,
): void {
  if (latest?.operation !== "CREATE" || latest.phase !== "PULLING") return;
  if (CORRECTABLE.includes(latest.error_code)) return;
  throw new AppError(
    "redo_not_allowed",
    "redo is not allowed before the source image has been pulled: create the template again",
    { meta: { job_id: latest.job_id, phase: latest.phase } },
  );
}

export const discardHint = (id: string): string =>
  `give the memory up, and keep the files: templatecenter tpl redo ${id} --discard-memory`;

/**
 * A node that cannot run a commit's memory starts the image anew.
 * @throws AppError redo_not_allowed if that would replace a replica with the memory
 */
export function assertKeepsMemory(
  { template_id: id, frozen }: TemplateRecord,
  replicas: readonly ReplicaStatus[],
  findNode: (nodeId: string) => NodeFact | undefined,
): void {
  if (frozen === undefined) return;
  for (const replica of replicas) {
    const node = findNode(replica.node_id);
    const hasMemory = misfit(frozen, { ...replica, driver: frozen.driver }) === undefined;
    const reason = hasMemory && node !== undefined ? misfit(frozen, node) : undefined;
    if (reason === undefined) continue;
    const what = `${id} has a sandbox's memory, which ${replica.node_id} cannot run any more`;
    throw new AppError("redo_not_allowed", `${what}: ${reason}`, {
      meta: { hint: discardHint(id) },
    });
  }
}

export interface RedoPlan {
  readonly jobId: string;
  readonly mode: RedoMode;
  readonly targets: readonly string[];
  /**
   * Higher than all earlier ones. Stored in the job, so that a resumed run uses the same
   * generation.
   */
  readonly generation: number;
  readonly discardsMemory?: boolean | undefined;
}

/** Also exceeds failed attempts: a node does not retry a generation that failed there. */
export function nextRedoGeneration(
  template: TemplateRecord,
  replicas: Iterable<ReplicaStatus>,
): number {
  let latest = latestGeneration(template);
  for (const { generation = 0, redo } of replicas) {
    latest = Math.max(latest, generation, redo?.generation ?? 0);
  }
  return latest + 1;
}

/** Assigns the new generation to the targets. Applying it twice has no further effect. */
export function applyRedo(template: TemplateRecord, plan: RedoPlan, at: string): TemplateRecord {
  const {
    generations: before = {},
    artifact_released: _used,
    image_dropped: _mark,
    ...rest
  } = template;
  const desired = [...new Set([...template.desired_nodes, ...plan.targets])].sort();
  // ALL includes nodes that are down: they follow when they return.
  const generation = plan.mode === "ALL" ? plan.generation : template.generation;
  const requested = plan.targets.map((node) => [node, plan.generation] as const);
  const kept = [...Object.entries(before), ...requested].filter(([node]) => desired.includes(node));
  const generations = plan.mode === "ALL" ? {} : Object.fromEntries(kept);
  const isFailed = template.status === "FAILED";
  return {
    ...rest,
    ...(Object.keys(generations).length === 0 ? {} : { generations }),
    ...(template.frozen !== undefined &&
      plan.discardsMemory !== true && {
        frozen: { ...template.frozen, generation: plan.generation },
      }),
    generation,
    desired_nodes: desired,
    job_id: plan.jobId,
    status: isFailed
      ? templateMachine.next(template.template_id, template.status, "redo")
      : template.status,
    last_error: isFailed ? "" : template.last_error,
    updated_at: at,
  };
}

/**
 * Cleans up after a failed redo: each node that still has its old replica is assigned that
 * replica's generation again instead of the new generation.
 */
export function giveUpRedo(
  template: TemplateRecord,
  replicas: Iterable<ReplicaStatus>,
  requested: number | undefined,
): TemplateRecord {
  const generations = { ...template.generations };
  for (const { node_id, status, generation } of replicas) {
    if (wantedGeneration(template, node_id) !== requested) continue;
    if (status === "READY" && generation !== undefined) generations[node_id] = generation;
  }
  return Object.keys(generations).length === 0 ? template : { ...template, generations };
}

/** Removes the frozen files from the record once no node should hold a replica of them. */
export function dropUnused(template: TemplateRecord): TemplateRecord {
  const { frozen, ...rest } = template;
  const isUsed = template.desired_nodes.some(
    (node) => frozenFor(template, wantedGeneration(template, node)) !== undefined,
  );
  return frozen === undefined || isUsed ? template : rest;
}
