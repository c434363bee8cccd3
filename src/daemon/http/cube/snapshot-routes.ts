/** Routes for snapshots of sandboxes and the operations on them. */
import { z } from "zod";
import {
  createSnapshotSchema,
  effectiveCompat,
  rollbackSchema,
  TEMPLATE_STATUSES,
  type NodeFact,
  type Services,
  type SnapshotInfo,
  type SnapshotOperation,
  invalidField,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { setSubject } from "../middleware/audit-subject.ts";
import { readCubeBody, isOn, queryParam, required } from "./body.ts";
import { envelopeResponse } from "./envelope.ts";
import { fields } from "./fields.ts";
import { requestView } from "./request-view.ts";
import type { CubeRoute } from "./route.ts";
import { replicaViews } from "./views.ts";

/** The request stops waiting when its caller disconnects. The operation continues. */
const abortableContext = (c: AppContext) => ({ ...callContext(c), signal: c.req.raw.signal });

function snapshotView(snapshot: SnapshotInfo) {
  const { snapshot_id, instance_type, version, status, display_name } = snapshot;
  const { origin_sandbox_id, origin_node_id, storage_backend, retain } = snapshot;
  const { rootfs_size_bytes_at_snapshot, last_error, created_at, updated_at } = snapshot;
  const { runtime_ref_count, runtime_ref_sandboxes, replicas, create_request } = snapshot;
  return {
    snapshot_id,
    instance_type,
    version,
    status,
    display_name,
    origin_sandbox_id,
    origin_node_id,
    storage_backend,
    retain,
    rootfs_size_bytes_at_snapshot,
    last_error,
    created_at,
    updated_at,
    runtime_ref_count,
    runtime_ref_sandboxes,
    replicas: replicaViews(snapshot_id, instance_type, replicas),
    ...(create_request === undefined ? {} : { create_request: requestView(create_request) }),
  };
}

const operationView = ({ nodes: _nodes, skipped: _skipped, ...operation }: SnapshotOperation) => ({
  ...operation,
  progress: Math.round(operation.progress),
});

const createFields = fields({
  requestID: "request_id",
  sandbox_id: "sandbox_id",
  instance_type: false,
  display_name: "display_name",
  name: "display_name",
  // A snapshot always has the request that its sandbox was started with.
  create_request: false,
});

const create: CubeRoute = {
  method: "post",
  path: "/cube/snapshot",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const schema = createSnapshotSchema.extend({ sandbox_id: z.string().optional() });
    const { sandbox_id, ...request } = await readCubeBody(deps, c, createFields, schema);
    required(request.request_id, "request_id");
    const id = required(sandbox_id, "sandbox_id");
    setSubject(deps, c, { noun: "sandboxes", text: id });
    const operation = await deps.services.snapshots.create(id, request, abortableContext(c));
    const snapshot = snapshotView(deps.services.snapshots.get(operation.snapshot_id));
    return envelopeResponse(c, { snapshot, operation: operationView(operation) });
  },
};

/** @throws AppError invalid_request */
function readLimit(c: AppContext): { limit?: number } {
  const text = queryParam(c, "limit") ?? "0";
  if (!/^-?\d{1,15}$/.test(text)) throw invalidField("/limit", "must be a whole number");
  return Number(text) > 0 ? { limit: Number(text) } : {};
}

const FILTERS = ["snapshot_id", "sandbox_id", "name", "status", "next_token"] as const;

const list: CubeRoute = {
  method: "get",
  path: "/cube/snapshot",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const given = FILTERS.map((name) => [name, queryParam(c, name)] as const);
    const filter = Object.fromEntries(given.filter(([, value]) => value !== undefined));
    const status = filter["status"]?.toUpperCase();
    // No snapshot has a status that only CubeSandbox knows.
    const isKnown = status === undefined || TEMPLATE_STATUSES.some((other) => other === status);
    const page = isKnown ? services.snapshots.list({ ...filter, ...readLimit(c) }) : { items: [] };
    return envelopeResponse(c, {
      data: page.items.map(snapshotView),
      next_token: page.next_token ?? "",
    });
  },
};

const storage: CubeRoute = {
  method: "get",
  path: "/cube/snapshot/storage",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const { items, error } = await services.storage.refresh({ force: isOn(c, "refresh") });
    const data = items.map(
      ({ node_id, node_ip, usage_pct, mode, last_error, last_updated_at }) => ({
        node_id,
        node_ip,
        usage_pct,
        mode,
        last_error,
        last_updated_at,
      }),
    );
    return envelopeResponse(c, { data }, error);
  },
};

const info: CubeRoute = {
  method: "get",
  path: "/cube/snapshot/{id}",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const includeRequest = isOn(c, "include_request");
    return envelopeResponse(c, {
      snapshot: snapshotView(services.snapshots.get(param(c), { includeRequest })),
    });
  },
};

/** Reports whether a node can run the snapshot: the node has a replica, or the same versions. */
function createCompatibilityCheck(services: Services, { snapshot_id, replicas }: SnapshotInfo) {
  const ready = replicas.find(({ status }) => status === "READY");
  const driver = ready === undefined ? "" : services.nodes.get(ready.node_id).driver;
  const holders = new Set(ready === undefined ? [] : services.snapshots.readyNodes(snapshot_id));
  return (node: NodeFact): boolean => {
    if (holders.has(node.node_id)) return true;
    const isAlike = ready !== undefined && node.healthy && node.driver === driver;
    return isAlike && effectiveCompat(ready, node) === "OK";
  };
}

const compatibleNodes: CubeRoute = {
  method: "get",
  path: "/cube/snapshot/{id}/compatible-nodes",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const snapshot = services.snapshots.get(param(c));
    const fits = createCompatibilityCheck(services, snapshot);
    const held = new Set(snapshot.replicas.map(({ node_id }) => node_id));
    const nodes = services.nodes.list().map((node) => ({
      node_id: node.node_id,
      node_ip: node.node_ip,
      healthy: node.healthy,
      compatible: fits(node),
      has_snapshot: held.has(node.node_id),
    }));
    const { snapshot_id, origin_node_id } = snapshot;
    return envelopeResponse(c, { snapshot_id, origin_node: origin_node_id, nodes });
  },
};

const removeFields = fields({ requestID: "request_id", instance_type: false });

const remove: CubeRoute = {
  method: "delete",
  path: "/cube/snapshot/{id}",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const schema = z.object({ request_id: z.string().trim().max(256).optional() });
    const body = await readCubeBody(deps, c, removeFields, schema);
    const request_id = body.request_id ?? queryParam(c, "request_id");
    const request = request_id === undefined ? {} : { request_id };
    const operation = await deps.services.snapshots.delete(param(c), request, callContext(c));
    return envelopeResponse(c, { operation: operationView(operation) });
  },
};

const rollbackFields = fields({
  requestID: "request_id",
  sandbox_id: "sandbox_id",
  snapshot_id: "snapshot_id",
  instance_type: false,
});

const rollback = (path: string): CubeRoute => ({
  method: "post",
  path,
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const text = z.string().optional();
    const schema = z.object({ request_id: text, sandbox_id: text, snapshot_id: text });
    const body = await readCubeBody(deps, c, rollbackFields, schema);
    const inPath = param(c);
    if (inPath !== "" && body.sandbox_id !== undefined && inPath !== body.sandbox_id) {
      throw invalidField("/sandbox_id", "in path does not match request body");
    }
    const id = required(inPath || body.sandbox_id, "sandbox_id");
    setSubject(deps, c, { noun: "sandboxes", text: id });
    const request = rollbackSchema.parse({
      request_id: required(body.request_id, "request_id"),
      snapshot_id: required(body.snapshot_id, "snapshot_id"),
    });
    const operation = await deps.services.snapshots.rollback(id, request, abortableContext(c));
    return envelopeResponse(c, { operation: operationView(operation) });
  },
});

const operation: CubeRoute = {
  method: "get",
  path: "/cube/operation/{id}",
  role: "read",
  target: "local",
  ownership: "none",
  handle: ({ services }, c) =>
    envelopeResponse(c, { operation: operationView(services.snapshots.operation(param(c))) }),
};

export const snapshotRoutes: readonly CubeRoute[] = [
  ...[create, list, storage, info, compatibleNodes, remove, operation],
  rollback("/cube/sandbox/rollback"),
  rollback("/cube/sandbox/{id}/rollback"),
];
