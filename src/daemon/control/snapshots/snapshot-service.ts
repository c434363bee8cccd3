/** Takes requests about snapshots and commits, which may name a sandbox of any node. */
import {
  AppError,
  isAppError,
  type CallContext,
  type Catalog,
  type JobService,
  type SnapshotService,
  timestampNow,
  withoutFields,
  sharedNameText,
} from "../../../domain/index.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { RefFactDeps } from "../refs/ref-facts.ts";
import { submitCommit, type CommitDeps } from "./commit-request.ts";
import { deliverSnapshot } from "./delivery-request.ts";
import { ensureCopies, setCopies } from "./snapshot-copies.ts";
import { idOfSnapshot, isNameShared } from "./snapshot-names.ts";
import { createSnapshotReads } from "./snapshot-reads.ts";
import { idOfSandbox } from "../sandboxes/cluster/locate.ts";
import { createSnapshots, type SnapshotRequestDeps } from "./snapshots.ts";
import type { Deletions } from "../templates/deletions.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface SnapshotServiceDeps
  extends
    CommitDeps,
    Pick<SnapshotRequestDeps, "onOperationEnd">,
    Pick<RefFactDeps, "inventory" | "isUp"> {
  readonly catalog: Catalog;
  readonly deletions: Pick<Deletions, "remove">;
  readonly jobs: Pick<JobService, "get">;
  readonly jobLog: Pick<JobLog, "append">;
  /** Finds the id that a template's id, tag or name means. */
  readonly filterId: (idOrName: string) => string;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/**
 * Lets a client keep a snapshot that would expire, without starting a sandbox from it. Retention
 * counts from a record's last change.
 * @throws AppError snapshot_not_found, snapshot_deleting, no_quorum
 */
export async function renewSnapshot(
  { records, clock }: NodeDeps<"records" | "clock">,
  id: string,
): Promise<void> {
  await records.update("template", id, (snapshot) => {
    if (snapshot?.kind !== "snapshot")
      throw new AppError("snapshot_not_found", `snapshot ${JSON.stringify(id)} not found`);
    if (snapshot.status === "DELETING")
      throw new AppError("snapshot_deleting", `${id} is being deleted`);
    if (snapshot.expire_after_s === undefined) return undefined;
    return { ...withoutFields(snapshot, "retention_notice"), updated_at: timestampNow(clock) };
  });
}

export function createSnapshotService(deps: SnapshotServiceDeps): SnapshotService {
  const { jobs, filterId, refuseWhenDraining } = deps;
  const reads = createSnapshotReads(deps);
  const operations = createSnapshots(deps, (id, nodeId, context) =>
    deliverSnapshot(deps, id, { nodes: [nodeId], request_id: deps.random.uuid() }, context),
  );
  const copy = (id: string, { signal }: CallContext) => ensureCopies(deps, id, { signal });
  const toId = (reference: string): string => idOfSnapshot(deps.records, reference);
  return {
    ...reads,
    get: (reference, options) => reads.get(toId(reference), options),
    readyNodes: (reference) => reads.readyNodes(toId(reference)),
    lineage: (reference, project) =>
      reads.lineage(reference === undefined ? undefined : toId(filterId(reference)), project),
    async create(sandboxId, request, context) {
      refuseWhenDraining();
      const taken = await operations.create(await idOfSandbox(deps, sandboxId), request, context);
      const { snapshot_id: id } = taken;
      const { display_name: name = "" } = request;
      const { project } = deps.records.get("template", id) ?? context.caller ?? {};
      const isShared = name !== "" && isNameShared(deps.records, id, name, project);
      const made = isShared ? { ...taken, warning: sharedNameText(name) } : taken;
      if (request.copies === undefined) return made;
      // This also brings this node's copy of the record up to date.
      const copying = setCopies(deps, id, request.copies).then(() => copy(id, context));
      const { holders, skipped } = await copying.catch((error: unknown) => {
        if (!isAppError(error)) throw error;
        const what = `snapshot ${id} was taken, but lacks copies so far: ${error.message}`;
        throw new AppError(error.code, what, { meta: error.meta });
      });
      return { ...made, nodes: [...holders], skipped: [...skipped] };
    },
    async rollback(sandbox, request, context) {
      refuseWhenDraining();
      const sandboxId = await idOfSandbox(deps, sandbox);
      const snapshot_id = idOfSnapshot(deps.records, request.snapshot_id, sandboxId);
      return operations.rollback(sandboxId, { ...request, snapshot_id }, context);
    },
    async deliver(reference, request, context) {
      refuseWhenDraining();
      return deliverSnapshot(deps, toId(reference), request, context);
    },
    async setCopies(reference, { copies }, context) {
      refuseWhenDraining();
      const id = toId(reference);
      await setCopies(deps, id, copies);
      return copy(id, context);
    },
    renew: async (reference) => renewSnapshot(deps, toId(reference)),
    delete: async (reference, request, context) =>
      operations.remove(toId(reference), request, context),
    async commit(request, context) {
      refuseWhenDraining();
      const sandbox_id = await idOfSandbox(deps, request.sandbox_id);
      const jobId = await submitCommit(deps, { ...request, sandbox_id }, context);
      deps.jobLog.append(jobId, "info", `requested by ${context.actor}`);
      return jobs.get(jobId);
    },
  };
}
