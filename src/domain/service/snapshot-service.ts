/** Snapshots and commits of sandboxes on any node. */
import type { CallContext } from "../access/call-context.ts";
import type { JobInfo } from "../records/job-schema.ts";
import type { Page } from "../records/responses.ts";
import type { CommitTemplateRequest } from "../sandbox/commit.ts";
import type { DeliverSnapshotRequest } from "../sandbox/delivery.ts";
import type {
  CreateSnapshotRequest,
  LineageEntry,
  RollbackRequest,
  SnapshotFilter,
  SnapshotInfo,
  SnapshotOperation,
} from "../sandbox/snapshot.ts";
import type { CopiesPlan, SnapshotCopiesRequest } from "../sandbox/snapshot-copies.ts";

/**
 * A snapshot is given by its id or its name, which is `PROJECT/NAME` for that of a project. A name
 * that several snapshots have fails with name_ambiguous.
 */
export interface SnapshotService {
  /**
   * Snapshots of sandboxes, newest first. Those in deletion are only listed when the filter names
   * their status. @throws AppError invalid_request
   */
  list(filter?: SnapshotFilter): Page<SnapshotInfo>;
  /** @throws AppError snapshot_not_found, also for the id of a template */
  get(id: string, options?: { includeRequest?: boolean }): SnapshotInfo;
  /** Ids of nodes that can start it. @throws AppError snapshot_not_found, template_stale, … */
  readyNodes(id: string): readonly string[];
  /**
   * The family tree of a snapshot or template, or every tree that has a snapshot; parents first.
   * @param project leaves out what this project may not see
   * @throws AppError template_not_found
   */
  lineage(id?: string, project?: string): readonly LineageEntry[];
  /** @throws AppError snapshot_operation_not_found */
  operation(id: string): SnapshotOperation;
  /**
   * Freezes a running sandbox on any node. Resolves when the snapshot is READY; the operation
   * continues if the caller disconnects.
   * @throws AppError sandbox_not_found, storage_not_writable, request_id_conflict,
   *   snapshot_operation_in_progress, snapshot_failed, job_deadline_exceeded, peer_unreachable
   */
  create(
    sandboxId: string,
    request: CreateSnapshotRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Returns a sandbox to one of its own snapshots. If that fails, the sandbox continues as it was.
   * @throws AppError as `create`; snapshot_not_found, snapshot_deleting, snapshot_foreign,
   *   wrong_status, template_has_no_ready_replica, restore_failed
   */
  rollback(
    sandboxId: string,
    request: RollbackRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Copies a snapshot to other nodes, so that sandboxes can start from it there. Resolves when all
   * of them have it; the delivery continues if the caller disconnects.
   * @throws AppError before anything is copied: snapshot_not_found, snapshot_deleting,
   *   wrong_status, node_not_found, peer_unreachable, invalid_request, snapshot_incompatible,
   *   storage_not_writable, disk_space_low, template_has_no_ready_replica, request_id_conflict,
   *   snapshot_operation_in_progress; later: snapshot_not_delivered, job_deadline_exceeded
   */
  deliver(
    id: string,
    request: DeliverSnapshotRequest,
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Sets the number of nodes that hold a snapshot. Resolves when they do, or as many as can now.
   * @throws AppError as `deliver`
   */
  setCopies(
    id: string,
    request: SnapshotCopiesRequest,
    context: CallContext,
  ): Promise<Omit<CopiesPlan, "targets">>;
  /**
   * Restarts the time of the snapshot's `expire_after_s`, if it has one.
   * @throws AppError snapshot_not_found, snapshot_deleting
   */
  renew(id: string): Promise<void>;
  /**
   * @throws AppError snapshot_not_found, snapshot_in_use, template_protected,
   *   template_attempt_in_progress, request_id_conflict, peer_unreachable
   */
  delete(
    id: string,
    request: { readonly request_id?: string },
    context: CallContext,
  ): Promise<SnapshotOperation>;
  /**
   * Makes a template from a running sandbox on any node. The job continues if the caller
   * disconnects. A request with the same id and content gets the same job.
   * @throws AppError sandbox_not_found, peer_unreachable, storage_not_writable, invalid_request,
   *   request_id_conflict, snapshot_operation_in_progress, no_template_nodes, no_quorum
   */
  commit(request: CommitTemplateRequest, context: CallContext): Promise<JobInfo>;
}
