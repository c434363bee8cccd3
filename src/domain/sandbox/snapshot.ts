/**
 * Snapshots of running sandboxes. A snapshot is a template record of kind `snapshot`. The sandbox's
 * own node carries out operations on it, as jobs. Pure.
 */
import { z } from "zod";
import { managingClientSchema } from "../access/managing-client.ts";
import { readOwner } from "../access/owner-labels.ts";
import { projectField } from "../access/ownership.ts";
import { ownerSchema } from "../access/project.ts";
import { AppError } from "../base/errors.ts";
import { JOB_STATUSES, isActiveJob } from "../records/job.ts";
import { LIMITS } from "../base/limits.ts";
import { knownStatus } from "../base/status-filter.ts";
import { TEMPLATE_STATUSES } from "../records/template.ts";
import {
  replicaSchema,
  type ReplicaStatus,
  type TemplateRecord,
} from "../records/template-schema.ts";
import { toReplicaView } from "../template/replica.ts";
import type { JobRecord } from "../records/job-schema.ts";
import { sandboxRequestSchema } from "../records/request-schema.ts";
import { sandboxTimeoutS } from "./sandbox.ts";

const text = z.string();
import { copiesSchema } from "./snapshot-copies.ts";
import { hasText } from "../base/text.ts";
import type { CountRequest, OrderRequest, SortableSnapshot } from "../records/responses.ts";

const name = z.string().trim().min(1, "must not be blank").max(256);

export const createSnapshotSchema = z.strictObject({
  /** A second request with the same id and content gets the result of the first. */
  request_id: name.optional(),
  display_name: z.string().trim().max(256).optional(),
  mode: z
    .enum(["full", "filesystem"])
    .optional()
    .describe(
      "filesystem leaves out the memory, so sandboxes from the snapshot have none of the " +
        "original's processes",
    ),
  copies: copiesSchema
    .optional()
    .describe(
      "number of nodes that store the snapshot, including the sandbox's node; a lost copy is " +
        "replaced",
    ),
  expire_after_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe(
      "the snapshot is deleted after no sandbox on any node has used it for this many seconds",
    ),
  owner: managingClientSchema.optional(),
});
export type CreateSnapshotRequest = z.infer<typeof createSnapshotSchema>;

export const rollbackSchema = z.strictObject({ snapshot_id: name, request_id: name.optional() });
export type RollbackRequest = z.infer<typeof rollbackSchema>;

export const snapshotInfoSchema = z.object({
  snapshot_id: text,
  instance_type: text,
  version: text,
  status: text,
  display_name: text,
  project: ownerSchema,
  owner: managingClientSchema.optional(),
  origin_token_id: text.optional().describe("access token that started the sandbox"),
  origin_sandbox_id: text,
  origin_node_id: text,
  /** The snapshot or template that the sandbox ran on when it was frozen. */
  parent_id: text,
  storage_backend: text,
  /** Keep the snapshot when its sandbox is deleted. */
  retain: z.boolean(),
  /** Deletion is refused until this is unset. */
  protected: z.boolean(),
  rootfs_size_bytes_at_snapshot: z.number().nonnegative(),
  last_error: text,
  created_at: text,
  updated_at: text,
  runtime_ref_count: z.number().int().nonnegative(),
  runtime_ref_sandboxes: z.array(text),
  copies: z
    .number()
    .int()
    .optional()
    .describe("number of nodes that should store the snapshot; absent if not set"),
  expire_after_s: z
    .number()
    .optional()
    .describe("the snapshot is deleted when no sandbox has used it for this many seconds"),
  replicas: z.array(replicaSchema),
  create_request: sandboxRequestSchema.optional(),
});
export type SnapshotInfo = z.infer<typeof snapshotInfoSchema>;

const OPERATIONS = {
  SNAPSHOT_CREATE: "CREATE",
  SNAPSHOT_ROLLBACK: "ROLLBACK",
  SNAPSHOT_DELETE: "DELETE",
  SNAPSHOT_DELIVER: "DELIVER",
} as const;
export type SnapshotJobOperation = keyof typeof OPERATIONS;

export const snapshotOperationSchema = z.object({
  operation_id: text,
  snapshot_id: text,
  sandbox_id: text,
  request_id: text,
  operation: z.enum(["CREATE", "ROLLBACK", "DELETE", "DELIVER"]),
  status: z.enum(JOB_STATUSES),
  phase: text,
  /** Percent. */
  progress: z.number().min(0).max(100),
  error_message: text,
  attempt_no: z.number().int().positive(),
  retry_of_job_id: text,
  resource_type: text,
  resource_id: text,
  /**
   * For a delivery the receiving nodes, and for a snapshot with `copies` its holders. `skipped`
   * says why there are fewer than requested.
   */
  nodes: z.array(text).optional(),
  skipped: z.array(z.object({ node_id: text, reason: text })).optional(),
  warning: text.optional().describe("present if another snapshot has the new snapshot's name"),
});
export type SnapshotOperation = z.infer<typeof snapshotOperationSchema>;

/** Filters match the whole value and ignore case. */
export interface SnapshotFilter extends CountRequest, OrderRequest<SortableSnapshot> {
  /** Matches a part of the id or name. */
  readonly text?: string;
  readonly snapshot_id?: string;
  readonly sandbox_id?: string;
  readonly name?: string;
  readonly project?: string;
  readonly status?: string;
  readonly limit?: number;
  readonly next_token?: string;
}

export const isSnapshotJob = (job: Pick<JobRecord, "operation">): boolean =>
  job.operation in OPERATIONS;

/** Shows a job as an operation on a snapshot; undefined for other jobs. */
export function snapshotOperation(job: JobRecord): SnapshotOperation | undefined {
  const operation = OPERATIONS[job.operation as SnapshotJobOperation] as
    SnapshotOperation["operation"] | undefined;
  if (operation === undefined) return undefined;
  return {
    operation_id: job.job_id,
    snapshot_id: job.resource_id === "" ? job.template_id : job.resource_id,
    sandbox_id: job.sandbox_id ?? "",
    request_id: job.request_id,
    operation,
    status: job.status,
    phase: job.phase,
    progress: job.progress,
    error_message: job.error_message,
    attempt_no: job.attempt_no,
    retry_of_job_id: job.retry_of_job_id ?? "",
    resource_type: job.resource_type,
    resource_id: job.resource_id,
    ...(operation === "DELIVER"
      ? { nodes: job.target_nodes ?? [], skipped: job.skipped_nodes ?? [] }
      : {}),
  };
}

export function snapshotInfo(
  record: TemplateRecord,
  replicas: readonly ReplicaStatus[],
  refs: { readonly count: number; readonly sandboxes: readonly string[] },
  options: { readonly includeRequest?: boolean } = {},
): SnapshotInfo {
  const owner = readOwner(record);
  return {
    snapshot_id: record.template_id,
    instance_type: record.instance_type,
    version: record.version,
    status: record.status,
    display_name: record.display_name ?? "",
    ...projectField(record),
    ...(owner && { owner }),
    ...(record.origin_token_id === undefined ? {} : { origin_token_id: record.origin_token_id }),
    origin_sandbox_id: record.origin_sandbox_id ?? "",
    origin_node_id: record.origin_node_id ?? "",
    parent_id: record.parent_id ?? "",
    storage_backend: record.storage_backend ?? "",
    retain: record.retain ?? false,
    protected: record.protected ?? false,
    rootfs_size_bytes_at_snapshot: record.rootfs_size_bytes_at_snapshot ?? 0,
    last_error: record.last_error,
    created_at: record.created_at,
    updated_at: record.updated_at,
    runtime_ref_count: refs.count,
    runtime_ref_sandboxes: [...refs.sandboxes],
    ...(record.copies === undefined ? {} : { copies: record.copies }),
    ...(record.expire_after_s === undefined ? {} : { expire_after_s: record.expire_after_s }),
    replicas: replicas.map(toReplicaView),
    ...(options.includeRequest === true ? { create_request: record.request } : {}),
  };
}

/** Default and greatest size of a page of snapshots. */
export const SNAPSHOT_PAGE = { standard: 20, max: 100 } as const;

/**
 * Makes the test for a list of snapshots. Those in deletion are only included when the filter names
 * their status.
 * @throws AppError invalid_request for an unknown status
 */
export function snapshotFilter(filter: SnapshotFilter): (record: TemplateRecord) => boolean {
  const same = (wanted: string | undefined, value: string | undefined): boolean =>
    wanted === undefined || wanted === "" || wanted.toLowerCase() === (value ?? "").toLowerCase();
  const status = knownStatus(filter.status, TEMPLATE_STATUSES);
  return (record) =>
    record.kind === "snapshot" &&
    same(filter.snapshot_id, record.template_id) &&
    same(filter.sandbox_id, record.origin_sandbox_id) &&
    same(filter.name, record.display_name) &&
    (filter.text === undefined || hasText(filter.text, record.template_id, record.display_name)) &&
    same(filter.project, record.project) &&
    (status === undefined ? record.status !== "DELETING" : record.status === status);
}

/** Returns the part of a job that is equal in repeated requests with one request id. */
const requestPayload = (job: JobRecord): string =>
  JSON.stringify(
    job.operation === "SNAPSHOT_CREATE"
      ? [
          job.sandbox_id,
          job.display_name ?? "",
          job.snapshot_mode ?? "",
          job.snapshot_copies,
          job.snapshot_expire_after_s,
          job.snapshot_owner?.client,
          job.snapshot_owner?.id,
        ]
      : [job.sandbox_id ?? "", job.resource_id, ...(job.asked_nodes ?? [])],
  );

/**
 * Checks that a repeated request id comes with the same request, so that the earlier job can be
 * returned.
 * @throws AppError request_id_conflict when the earlier request was different
 */
export function assertSameRequest(earlier: JobRecord, wanted: JobRecord): void {
  if (earlier.operation === wanted.operation && requestPayload(earlier) === requestPayload(wanted))
    return;
  throw new AppError(
    "request_id_conflict",
    `request id ${JSON.stringify(wanted.request_id)} was already used for a different request`,
    { meta: { operation_id: earlier.job_id, operation: earlier.operation } },
  );
}

/**
 * Allows one create or rollback at a time per sandbox and one operation at a time per snapshot. A
 * delivery only reads frozen data, so it conflicts only with other deliveries.
 * @throws AppError snapshot_operation_in_progress
 */
export function assertNoOther(jobs: Iterable<JobRecord>, wanted: JobRecord): void {
  for (const job of jobs) {
    const isOperation = isSnapshotJob(job) || job.operation === "COMMIT";
    if (!isActiveJob(job) || !isOperation || job.job_id === wanted.job_id) continue;
    const isDelivery = job.operation === "SNAPSHOT_DELIVER";
    if (isDelivery !== (wanted.operation === "SNAPSHOT_DELIVER")) continue;
    // Once its artifact is READY, a commit no longer needs the sandbox.
    if (job.operation === "COMMIT" && job.artifact_status === "READY") continue;
    const shares =
      !isDelivery && job.sandbox_id === wanted.sandbox_id
        ? `sandbox ${wanted.sandbox_id ?? ""}`
        : job.resource_id === wanted.resource_id
          ? `snapshot ${wanted.resource_id}`
          : undefined;
    if (shares === undefined) continue;
    throw new AppError(
      "snapshot_operation_in_progress",
      `${shares} is still used by operation ${job.job_id} (${job.operation})`,
      { meta: { operation_id: job.job_id } },
    );
  }
}

/** @throws AppError snapshot_deleting, wrong_status */
export function assertRestorable({
  template_id: id,
  status,
}: Record<"template_id" | "status", string>): void {
  if (status === "DELETING") throw new AppError("snapshot_deleting", `${id} is being deleted`);
  if (status !== "READY") {
    throw new AppError("wrong_status", `snapshot ${id} is ${status}, not READY`);
  }
}

export const sharedNameText = (name: string): string =>
  `another snapshot has the name ${JSON.stringify(name)}, so commands need the id of each until the other is renamed or deleted`;

/**
 * Checks that the sandbox may return to the snapshot: it must be the sandbox's own, with its files
 * on the sandbox's node.
 * @throws AppError snapshot_not_found, snapshot_deleting, wrong_status, snapshot_foreign,
 *   template_has_no_ready_replica
 */
export function assertMayRollback(
  snapshot: TemplateRecord | undefined,
  sandbox: { readonly sandbox_id: string; readonly node_id: string },
  replicas: readonly ReplicaStatus[],
): TemplateRecord {
  if (snapshot?.kind !== "snapshot") {
    throw new AppError("snapshot_not_found", "there is no such snapshot");
  }
  const { template_id: id } = snapshot;
  assertRestorable(snapshot);
  if (snapshot.origin_sandbox_id !== sandbox.sandbox_id) {
    throw new AppError(
      "snapshot_foreign",
      `snapshot ${id} belongs to sandbox ${snapshot.origin_sandbox_id ?? ""}: a sandbox can only return to ` +
        "its own snapshots",
    );
  }
  const isHere = replicas.some(
    (replica) => replica.node_id === sandbox.node_id && replica.status === "READY",
  );
  if (!isHere) {
    throw new AppError(
      "template_has_no_ready_replica",
      `snapshot ${id} has no ready replica on node ${sandbox.node_id}`,
    );
  }
  return snapshot;
}

/** Deadline of an operation that begins now, RFC 3339. */
export const snapshotDeadline = (nowMs: number): string =>
  new Date(nowMs + LIMITS.snapshotOperationMs).toISOString();

export const lineageSchema = z.object({
  id: text,
  /** Blank when it was made from an image. */
  parent_id: text,
  /** Distance from the root of its tree. */
  depth: z.number().int().nonnegative(),
  /** `gone`: it was deleted, and only its children still name it. */
  kind: z.enum(["template", "snapshot", "gone"]),
  status: text,
  display_name: text,
  origin_sandbox_id: text,
  created_at: text,
});
export type LineageEntry = z.infer<typeof lineageSchema>;

/**
 * Shows which snapshot or template was made from which: parents first, children oldest first.
 * @param id limits the result to the tree that contains it; absent: every tree with a snapshot
 */
export function lineage(records: Iterable<TemplateRecord>, id?: string): LineageEntry[] {
  const known = new Map([...records].map((record) => [record.template_id, record]));
  const children = Map.groupBy(known.values(), (record) => record.parent_id ?? "");
  children.delete("");
  const findRoot = (start: string): string => {
    const seen = new Set<string>();
    for (let at = start; ;) {
      const parent = known.get(at)?.parent_id ?? "";
      if (parent === "" || seen.has(parent)) return at;
      seen.add(parent);
      at = parent;
    }
  };
  const found: LineageEntry[] = [];
  const walked = new Set<string>();
  const walk = (at: string, depth: number): void => {
    if (walked.has(at)) return;
    walked.add(at);
    const record = known.get(at);
    found.push({
      id: at,
      parent_id: record?.parent_id ?? "",
      depth,
      kind: record?.kind ?? "gone",
      status: record?.status ?? "",
      display_name: record?.display_name ?? "",
      origin_sandbox_id: record?.origin_sandbox_id ?? "",
      created_at: record?.created_at ?? "",
    });
    const born = (template: TemplateRecord) => `${template.created_at} ${template.template_id}`;
    const next = [...(children.get(at) ?? [])].sort((a, b) => (born(a) < born(b) ? -1 : 1));
    for (const child of next) walk(child.template_id, depth + 1);
  };
  const roots = id === undefined ? [...children.keys()].map(findRoot) : [findRoot(id)];
  for (const root of [...new Set(roots)].sort()) walk(root, 0);
  return found;
}
