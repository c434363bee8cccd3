/**
 * Accepts requests for snapshots of running sandboxes, on any node. The response is sent when the
 * operation has ended, and the operation continues even if its caller no longer waits. The job's id
 * is derived from the request id. So a quorum decides which of two equal requests was first, and
 * the second request gets the result of the first.
 */
import { createHash } from "node:crypto";
import {
  AppError,
  LIMITS,
  assertMayRollback,
  assertNoOther,
  assertNodeCapability,
  assertSameRequest,
  assertWritable,
  toErrorCode,
  errorText,
  isAppError,
  isErrorCode,
  newSnapshotId,
  snapshotDeadline,
  snapshotOperation,
  timestampNow,
  projectField,
  qualifiedName,
  type CallContext,
  type CreateSnapshotRequest,
  type JobRecord,
  type RollbackRequest,
  type SnapshotJobOperation,
  type SnapshotOperation,
  type Owned,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Deletions } from "../templates/deletions.ts";
import { findStorageForWrite, type StorageForWriteDeps } from "../disk/storage-for-write.ts";
import { jobEnd } from "../jobs/job-end.ts";
import { failJob } from "../jobs/job-record.ts";
import { listActiveJobs, listReplicas } from "../records/records.ts";
import { nodeOfSandbox } from "../sandboxes/cluster/locate.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { findSnapshot } from "./snapshot-reads.ts";

export interface SnapshotDeps
  extends StorageForWriteDeps, NodeDeps<"clock" | "random" | "catalog" | "records" | "nodes"> {
  readonly sandboxes: Pick<Sandboxes, "find">;
  /** Absent without other nodes. */
  readonly sandboxRpc?: Pick<SandboxRpc, "find" | "findSigner">;
  readonly deletions: Pick<Deletions, "remove">;
}

export interface SnapshotRequestDeps extends SnapshotDeps {
  /** Is called for deletions. The worker of the sandbox's node reports the other operations. */
  readonly onOperationEnd: (operation: SnapshotOperation) => void;
}

export interface Snapshots {
  /**
   * Resolves when the snapshot is READY on the sandbox's node.
   * @throws AppError sandbox_not_found, storage_not_writable, request_id_conflict,
   *   snapshot_operation_in_progress, snapshot_failed, job_deadline_exceeded, peer_unreachable,
   *   driver_unsupported
   */
  create(
    sandboxId: string,
    request: CreateSnapshotRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Resolves when the sandbox runs on the snapshot. After a failure the sandbox continues as
   * before.
   * @throws AppError like `create`; snapshot_not_found, snapshot_deleting, snapshot_foreign,
   * wrong_status, template_has_no_ready_replica, restore_failed, snapshot_not_delivered
   */
  rollback(
    sandboxId: string,
    request: RollbackRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Resolves when the snapshot is deleted. Its operations are deleted with it, so a repeated
   * request finds nothing.
   * @throws AppError snapshot_not_found, snapshot_in_use, template_attempt_in_progress,
   * request_id_conflict, peer_unreachable
   */
  remove(
    id: string,
    request: { readonly request_id?: string },
    context: CallContext,
  ): Promise<SnapshotOperation>;
}

const sha256Hex = (text: string): string => createHash("sha256").update(text).digest("hex");

/** Within a project, the same request id always gives the same job id, for any operation. */
export const operationId = (requestId: string, caller?: Owned): string =>
  `op-${sha256Hex(qualifiedName(caller?.project, requestId)).slice(0, 24)}`;

/** @param deliver resolves when the node has the snapshot */
export function createSnapshots(
  deps: SnapshotRequestDeps,
  deliver: (id: string, nodeId: string, context: CallContext) => Promise<unknown>,
): Snapshots {
  const { catalog, records, nodes, clock } = deps;
  const now = () => timestampNow(clock);

  const newJob = (
    operation: SnapshotJobOperation,
    { request_id }: { readonly request_id?: string | undefined },
    { requestId, caller }: CallContext,
    about: Pick<JobRecord, "resource_id" | "phase"> & Partial<JobRecord>,
  ): JobRecord => ({
    job_id: operationId(request_id ?? requestId, caller),
    template_id: about.resource_id,
    request_id: request_id ?? requestId,
    ...projectField(caller),
    resource_type: "snapshot",
    attempt_no: 1,
    operation,
    instance_type: "cubebox",
    status: "PENDING",
    progress: 0,
    error_message: "",
    expected_node_count: 1,
    ready_node_count: 0,
    failed_node_count: 0,
    runs: 0,
    phases: [],
    submitted_to: nodes.self,
    deadline_at: snapshotDeadline(clock.now()),
    created_at: now(),
    updated_at: now(),
    ...about,
  });

  /**
   * Writes the job if it is new, and waits until it has ended. A repeated request gets its result
   * even if the sandbox is gone.
   */
  const submit = async (
    wanted: JobRecord,
    context: CallContext,
    guard: (nodeId: string) => Promise<void>,
  ): Promise<SnapshotOperation> => {
    const earlier = await records.read("job", wanted.job_id);
    if (earlier !== undefined) {
      assertSameRequest(earlier, wanted);
      return operationEnd(deps, earlier, context);
    }
    const node_id = await nodeOfSandbox(deps, wanted.sandbox_id ?? "");
    await guard(node_id);
    assertNoOther(listActiveJobs(records), wanted);
    const job = { ...wanted, node_id };
    const written = await records.update("job", job.job_id, (current) => {
      if (current === undefined) return job;
      assertSameRequest(current, job);
      return undefined;
    });
    return operationEnd(deps, written ?? job, context);
  };

  const reportDeletion = (job: JobRecord): SnapshotOperation => {
    const operation = snapshotOperation(job);
    if (operation === undefined) throw new AppError("internal", "the deletion has no operation");
    deps.onOperationEnd(operation);
    return operation;
  };

  const remove: Snapshots["remove"] = async (id, request, context) => {
    const record = findSnapshot(records, id);
    const job = newJob("SNAPSHOT_DELETE", request, context, {
      resource_id: id,
      phase: "DELETING",
      sandbox_id: record.origin_sandbox_id ?? "",
    });
    const earlier = await records.read("job", job.job_id);
    if (earlier !== undefined) {
      assertSameRequest(earlier, job);
      return ended(earlier);
    }
    try {
      await deps.deletions.remove(id, { force: false, actor: context.actor });
    } catch (error) {
      // Another request has deleted it meanwhile. `findSnapshot` throws the error for snapshots.
      if (isAppError(error, "template_not_found")) findSnapshot(records, id);
      const code = toErrorCode(error);
      // After a client error the caller may try again with the same request id.
      if (!isAppError(error) || error.row.status >= 500) {
        const failed = failJob(job, "fail", { message: errorText(error), code }, now());
        reportDeletion(failed);
        await records.update("job", job.job_id, () => failed);
      }
      throw error;
    }
    return reportDeletion({ ...job, status: "READY", phase: "READY", progress: 100 });
  };

  return {
    create(sandboxId, request, context) {
      const job = newJob("SNAPSHOT_CREATE", request, context, {
        resource_id: newSnapshotId(deps.random),
        phase: "SNAPSHOTTING",
        sandbox_id: sandboxId,
        template_status: "CREATING",
        ...(request.mode === "filesystem" ? { snapshot_mode: request.mode } : {}),
        ...(request.copies === undefined ? {} : { snapshot_copies: request.copies }),
        ...(request.expire_after_s ? { snapshot_expire_after_s: request.expire_after_s } : {}),
        ...(request.owner && { snapshot_owner: request.owner }),
        ...(request.display_name ? { display_name: request.display_name } : {}),
      });
      return submit(job, context, async (nodeId) => {
        assertNodeCapability(nodes.get(nodeId), "snapshot");
        if (request.mode === "filesystem") assertNodeCapability(nodes.get(nodeId), "restart");
        if ((request.copies ?? 1) > 1) assertNodeCapability(nodes.get(nodeId), "transfer");
        assertWritable(nodeId, await findStorageForWrite(deps, nodes.get(nodeId)));
      });
    },
    rollback(sandboxId, { snapshot_id: id, request_id }, context) {
      const job = newJob("SNAPSHOT_ROLLBACK", { request_id }, context, {
        resource_id: id,
        phase: "ROLLBACK_PREPARING",
        sandbox_id: sandboxId,
      });
      return submit(job, context, async (nodeId) => {
        assertNodeCapability(nodes.get(nodeId), "rollback");
        const sandbox = { sandbox_id: sandboxId, node_id: nodeId };
        const replicas = listReplicas(catalog, id);
        try {
          assertMayRollback(findSnapshot(records, id), sandbox, replicas);
        } catch (error) {
          // A sandbox that has moved, or was taken over, has left its snapshots behind.
          const isElsewhere = replicas.some(({ status }) => status === "READY");
          if (!isElsewhere || !isAppError(error, "template_has_no_ready_replica")) throw error;
          await deliver(id, nodeId, context);
        }
        assertWritable(nodeId, await findStorageForWrite(deps, nodes.get(nodeId)));
      });
    },
    remove,
  };
}

/**
 * Waits for the job's result, at most as long as such an operation may take.
 * @throws AppError the job's error; an error if it has not ended; snapshot_not_found if the job was
 * deleted with its snapshot
 */
export async function operationEnd(
  deps: Parameters<typeof jobEnd>[0],
  job: JobRecord,
  { signal }: Pick<CallContext, "signal">,
): Promise<SnapshotOperation> {
  try {
    return ended(await jobEnd(deps, job, LIMITS.snapshotOperationMs, signal));
  } catch (cause) {
    if (!isAppError(cause, "job_not_found")) throw cause;
    const text = `snapshot ${job.resource_id} was deleted during the operation`;
    throw new AppError("snapshot_not_found", text, { cause });
  }
}

/** @throws AppError the job's error, or an error if it has not ended */
function ended(job: JobRecord): SnapshotOperation {
  const operation = snapshotOperation(job);
  if (operation !== undefined && job.status === "READY") return operation;
  const meta = { operation_id: job.job_id, status: job.status };
  if (job.status === "FAILED") {
    const code = job.error_code ?? "";
    throw new AppError(isErrorCode(code) ? code : "internal", job.error_message, { meta });
  }
  throw new AppError(
    "job_deadline_exceeded",
    `operation ${job.job_id} did not reach a terminal status synchronously: it is ${job.status}`,
    { meta },
  );
}
