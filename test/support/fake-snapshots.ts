/** Snapshots in the fake service of the route tests: the real rules over two fixed records. */
import {
  AppError,
  requestedNodes,
  lineage,
  SNAPSHOT_PAGE,
  snapshotFilter,
  snapshotInfo,
  snapshotOperation,
  type CallContext,
  type JobRecord,
  type SnapshotService,
  type TemplateRecord,
} from "../../src/domain/index.ts";
import { BY_AGE, keyOfToken, takePage, pageSize } from "../../src/daemon/control/records/pages.ts";

const AT = "2026-01-02T03:04:05.000Z";

export const aSnapshot = (id: string, more: Partial<TemplateRecord> = {}): TemplateRecord => ({
  template_id: id,
  instance_type: "cubebox",
  version: "v2",
  kind: "snapshot",
  status: "READY",
  display_name: `name of ${id}`,
  origin_sandbox_id: "sb-1",
  origin_node_id: "node-a",
  parent_id: "tpl-1",
  storage_backend: "local",
  retain: true,
  rootfs_size_bytes_at_snapshot: 4_096,
  generation: 1,
  desired_nodes: ["node-a"],
  request: { template_id: id },
  last_error: "",
  created_at: AT,
  updated_at: AT,
  ...more,
});

export const aSnapshotJob = (more: Partial<JobRecord> = {}): JobRecord => ({
  job_id: "op-1",
  template_id: "snap-1",
  request_id: "request-1",
  resource_type: "snapshot",
  resource_id: "snap-1",
  attempt_no: 1,
  operation: "SNAPSHOT_CREATE",
  sandbox_id: "sb-1",
  node_id: "node-a",
  instance_type: "cubebox",
  status: "READY",
  phase: "READY",
  progress: 100,
  error_message: "",
  expected_node_count: 1,
  ready_node_count: 0,
  failed_node_count: 0,
  runs: 0,
  phases: [],
  deadline_at: AT,
  created_at: AT,
  updated_at: AT,
  ...more,
});

const SNAPSHOTS = [aSnapshot("snap-1"), aSnapshot("snap-2", { origin_sandbox_id: "sb-2" })];

const done = (job: JobRecord) => {
  const operation = snapshotOperation(job);
  if (operation === undefined) throw new Error(`${job.operation} is not a snapshot operation`);
  return operation;
};

type SnapshotReads = Pick<SnapshotService, "list" | "get" | "readyNodes" | "operation" | "lineage">;

/** @param more records of the templates that the snapshots came from */
export function fakeSnapshotReads(
  snapshots: readonly TemplateRecord[] = SNAPSHOTS,
  more: readonly TemplateRecord[] = [],
  listUsers: (id: string) => string[] = () => ["sb-1"],
): SnapshotReads {
  const find = (id: string) => {
    const found = snapshots.find((one) => one.template_id === id);
    if (found === undefined) throw new AppError("snapshot_not_found", `snapshot ${id} not found`);
    return found;
  };
  const refs = (id: string) => ({ count: listUsers(id).length, sandboxes: listUsers(id) });
  return {
    list({ limit, next_token, ...filter } = {}) {
      const after = keyOfToken(next_token, BY_AGE) ?? "";
      const rows = snapshots
        .filter(snapshotFilter(filter))
        .map((one) => ({
          key: one.template_id,
          item: snapshotInfo(one, [], refs(one.template_id)),
        }))
        .filter(({ key }) => key > after)
        .sort((a, b) => (a.key < b.key ? -1 : 1));
      return takePage(rows, pageSize(limit, SNAPSHOT_PAGE), BY_AGE);
    },
    get: (id, options) => snapshotInfo(find(id), [], refs(id), options),
    readyNodes: (id) => [find(id).origin_node_id ?? ""],
    lineage: (id) => lineage([...more, ...snapshots], id),
    operation(id) {
      if (id === "op-1") return done(aSnapshotJob());
      throw new AppError("snapshot_operation_not_found", `snapshot operation ${id} not found`);
    },
  };
}

export function fakeSnapshotOperations(
  enter: (name: string, argument: unknown, context?: CallContext) => void,
): Pick<SnapshotService, "create" | "rollback" | "deliver" | "setCopies" | "renew" | "delete"> {
  return {
    async create(sandboxId, request, context) {
      enter("createSnapshot", { sandboxId, ...request }, context);
      return done(aSnapshotJob({ sandbox_id: sandboxId }));
    },
    async rollback(sandboxId, request, context) {
      enter("rollbackSandbox", { sandboxId, ...request }, context);
      return done(aSnapshotJob({ sandbox_id: sandboxId, operation: "SNAPSHOT_ROLLBACK" }));
    },
    async deliver(id, request, context) {
      enter("deliverSnapshot", { id, ...request }, context);
      const about = { sandbox_id: "", resource_id: id, target_nodes: requestedNodes(request) };
      return done(aSnapshotJob({ ...about, operation: "SNAPSHOT_DELIVER" }));
    },
    async setCopies(id, request, context) {
      enter("setSnapshotCopies", { id, ...request }, context);
      return { holders: ["node-a"], skipped: [] };
    },
    async renew(id) {
      enter("renewSnapshot", { id });
    },
    async delete(id, request, context) {
      enter("deleteSnapshot", { id, ...request }, context);
      return done(aSnapshotJob({ resource_id: id, operation: "SNAPSHOT_DELETE" }));
    },
  };
}
