/** Snapshots and runtime refs as a project sees them. Snapshots are never shared. */
import { maySee, type RefService, type SnapshotService } from "../../../domain/index.ts";
import { findVisible, type ProjectScope } from "./project-scope.ts";

export function projectSnapshots(scope: ProjectScope): Partial<SnapshotService> {
  const { project } = scope;
  const { snapshots, jobs } = scope.services;
  const own = (id: string): string => scope.snapshot(id).snapshot_id;
  return {
    list({ snapshot_id: named, ...filter } = {}) {
      const snapshot_id = named && (scope.findTemplate(named)?.template_id ?? named);
      return snapshots.list({ ...filter, snapshot_id, project });
    },
    get: (id, options) => scope.snapshot(id, options),
    readyNodes: (id) => snapshots.readyNodes(own(id)),
    lineage: (id) =>
      snapshots.lineage(id === undefined ? id : scope.templateOrSnapshotId(id), project),
    operation: (id) =>
      findVisible(
        "snapshot_operation_not_found",
        id,
        () => snapshots.operation(id),
        () => maySee(scope, jobs.get(id)),
      ),
    create: async (sandbox, request, context) =>
      snapshots.create(scope.reference(sandbox), request, context),
    async rollback(sandbox, request, context) {
      // Only the service can tell which of several snapshots with one name is the sandbox's.
      const snapshot_id = scope.reference(request.snapshot_id);
      return snapshots.rollback(scope.reference(sandbox), { ...request, snapshot_id }, context);
    },
    deliver: async (id, request, context) => snapshots.deliver(own(id), request, context),
    setCopies: async (id, ...rest) => snapshots.setCopies(own(id), ...rest),
    renew: async (id) => snapshots.renew(own(id)),
    delete: async (id, request, context) =>
      snapshots.delete(own(id), request, context).catch(scope.withoutOtherUsers),
    async commit(request, context) {
      const sandbox_id = scope.reference(request.sandbox_id);
      return snapshots.commit({ ...request, sandbox_id }, context);
    },
  };
}

/** Refs of other runtimes are the operator's, so a project only lists those of its sandboxes. */
export function projectRefs(scope: ProjectScope): Partial<RefService> {
  return {
    async list(id, limit) {
      const list = await scope.services.refs.list(scope.templateId(id));
      const own = await scope.sandboxIds();
      const items = list.items.filter(({ sandbox_id }) => own.has(sandbox_id));
      return { ...list, items: items.slice(0, limit), count: items.length };
    },
  };
}
