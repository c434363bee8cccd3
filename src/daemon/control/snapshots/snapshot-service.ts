/** Takes requests about snapshots and commits, which may name a sandbox of any node. */
import {
  AppError,
  isAppError,
  type CallContext,
  type Catalog,
  type JobService,
  type SnapshotService,
} from "../../../domain/index.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { submitCommit, type CommitDeps } from "./commit-request.ts";
import { deliverSnapshot } from "./delivery-request.ts";
import { ensureCopies, setCopies } from "./snapshot-copies.ts";
import { createSnapshotReads } from "./snapshot-reads.ts";
import { idOfSandbox } from "../sandboxes/locate.ts";
import { createSnapshots } from "./snapshots.ts";
import type { Deletions } from "../templates/deletions.ts";

export interface SnapshotServiceDeps extends CommitDeps {
  readonly catalog: Catalog;
  readonly deletions: Pick<Deletions, "remove">;
  readonly jobs: Pick<JobService, "get">;
  readonly jobLog: Pick<JobLog, "append">;
  /** Finds the id that a template's id, tag or name means. */
  readonly filterId: (idOrName: string) => string;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export function createSnapshotService(deps: SnapshotServiceDeps): SnapshotService {
  const { jobs, filterId, refuseWhenDraining } = deps;
  const reads = createSnapshotReads(deps);
  const operations = createSnapshots(deps);
  const copy = (id: string, { signal }: CallContext) => ensureCopies(deps, id, { signal });
  return {
    ...reads,
    lineage: (id, project) => reads.lineage(id === undefined ? undefined : filterId(id), project),
    async create(sandboxId, request, context) {
      refuseWhenDraining();
      const made = await operations.create(await idOfSandbox(deps, sandboxId), request, context);
      if (request.copies === undefined) return made;
      const { snapshot_id: id } = made;
      // This also brings this node's copy of the record up to date.
      const copying = setCopies(deps, id, request.copies).then(() => copy(id, context));
      const { holders, skipped } = await copying.catch((error: unknown) => {
        if (!isAppError(error)) throw error;
        const what = `snapshot ${id} was taken, but lacks copies so far: ${error.message}`;
        throw new AppError(error.code, what, { meta: error.meta });
      });
      return { ...made, nodes: [...holders], skipped: [...skipped] };
    },
    async rollback(sandboxId, request, context) {
      refuseWhenDraining();
      return operations.rollback(await idOfSandbox(deps, sandboxId), request, context);
    },
    async deliver(id, request, context) {
      refuseWhenDraining();
      return deliverSnapshot(deps, id, request, context);
    },
    async setCopies(id, { copies }, context) {
      refuseWhenDraining();
      await setCopies(deps, id, copies);
      return copy(id, context);
    },
    delete: (id, request, context) => operations.remove(id, request, context),
    async commit(request, context) {
      refuseWhenDraining();
      const sandbox_id = await idOfSandbox(deps, request.sandbox_id);
      const jobId = await submitCommit(deps, { ...request, sandbox_id }, context);
      deps.jobLog.append(jobId, "info", `requested by ${context.actor}`);
      return jobs.get(jobId);
    },
  };
}
