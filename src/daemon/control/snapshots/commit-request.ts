/**
 * Accepts requests to commit a sandbox, on any node. As with snapshots, the job's id is derived
 * from the request id, so a quorum decides which of two equal requests was first.
 */
import { createHash } from "node:crypto";
import {
  AppError,
  STORAGE_FIELDS,
  pickFields,
  assertUpgraded,
  assertCommit,
  assertNoOther,
  assertNodeCapability,
  assertSameCommit,
  assertWritable,
  newTemplateId,
  storedCommit,
  projectField,
  qualifiedName,
  type CallContext,
  type CommitTemplateRequest,
  type JobRecord,
} from "../../../domain/index.ts";
import { findStorageForWrite } from "../disk/storage-for-write.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { targetNodes, type Nodes } from "../records/nodes.ts";
import { nodeOfSandbox } from "../sandboxes/cluster/locate.ts";
import type { SnapshotDeps } from "./snapshots.ts";
import { listActiveJobs } from "../records/records.ts";

export type CommitDeps = Omit<SnapshotDeps, "catalog" | "deletions" | "nodes"> & {
  readonly nodes: Nodes;
  readonly jobDeadlineMs: number;
};

/** The same request id always gives the same job id. */
const commitJobId = (requestId: string): string =>
  `commit-${createHash("sha256").update(requestId).digest("hex").slice(0, 24)}`;

/**
 * Writes the job, unless an equal request has done so. The sandbox's node carries it out.
 * @returns the job's id
 * @throws AppError sandbox_not_found, peer_unreachable, storage_not_writable, request_id_conflict,
 * snapshot_operation_in_progress, no_template_nodes, invalid_request, no_quorum,
 * driver_unsupported
 */
export async function submitCommit(
  deps: CommitDeps,
  request: CommitTemplateRequest,
  context: CallContext,
): Promise<string> {
  assertCommit(request);
  const { records, nodes } = deps;
  const wanted = newJob(deps, request, context);
  const { job_id: id } = wanted;
  const earlier = await records.read("job", id);
  if (earlier !== undefined) {
    assertSameCommit(earlier, wanted);
    return id;
  }
  const node_id = await nodeOfSandbox(deps, request.sandbox_id);
  const node = nodes.get(node_id);
  assertNodeCapability(node, "commit");
  if (node && request.create_request?.cube_network_config)
    assertUpgraded([node], "adding to a sandbox's rules");
  if (request.tags !== undefined) assertUpgraded(nodes.all(), "a commit with tags");
  assertWritable(node_id, await findStorageForWrite(deps, node));
  targetNodes(nodes.all(), request.distribution_scope ?? []);
  assertNoOther(listActiveJobs(records), wanted);
  const job = { ...wanted, node_id };
  await records.update("job", id, (current) => {
    if (current === undefined) return job;
    assertSameCommit(current, job);
    return undefined;
  });
  return id;
}

function newJob(
  { clock, random, nodes, jobDeadlineMs }: CommitDeps,
  request: CommitTemplateRequest,
  context: CallContext,
): JobRecord {
  const requestId = request.request_id ?? context.requestId;
  if (requestId.trim() === "") throw new AppError("invalid_request", "requestID is required");
  const templateId = newTemplateId(random);
  const storage = pickFields(request, STORAGE_FIELDS);
  return pendingJob(
    { node: nodes.self, nowMs: clock.now(), limitMs: jobDeadlineMs },
    {
      job_id: commitJobId(qualifiedName(context.caller?.project, requestId)),
      ...projectField(context.caller),
      template_id: templateId,
      request_id: requestId,
      resource_type: "template",
      resource_id: templateId,
      operation: "COMMIT",
      sandbox_id: request.sandbox_id,
      ...(request.display_name === undefined ? {} : { display_name: request.display_name }),
      ...(request.mode === "filesystem" && { snapshot_mode: request.mode }),
      commit: storedCommit(request),
      ...(request.tags !== undefined && { names_images: true }),
      ...(Object.keys(storage).length > 0 && { commit_storage: storage }),
      instance_type: "cubebox",
      phase: "SNAPSHOTTING",
    },
  );
}
