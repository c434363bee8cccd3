/** The least role that each route needs. A route without one is for admins only. */
import type { Role } from "../../../domain/index.ts";
import { routeOf } from "./metrics.ts";
import { E2B_BASE, type AppContext } from "../kit/ports.ts";

/** `open`: needs no role, because it shows nothing or has a secret of its own. */
export type Need = Role | "open";

export const isChange = (method: string): boolean => !["GET", "HEAD", "OPTIONS"].includes(method);

export const LEAST_ROLES: Readonly<Record<string, Need>> = {
  "GET /": "open",
  "GET /healthz": "open",
  "GET /readyz": "open",
  "GET /metrics": "open",
  "GET /v1/openapi.json": "open",

  "GET /v1/templates": "read",
  "GET /v1/templates/{id}": "read",
  "GET /v1/templates/{id}/request": "read",
  "POST /v1/templates/{id}/render": "read",
  "GET /v1/templates/{id}/replicas": "read",
  "GET /v1/templates/{id}/kind": "read",
  "GET /v1/templates/{id}/why": "read",
  "POST /v1/templates": "write",
  "POST /v1/templates/from-image": "write",
  "POST /v1/templates/build": "write",
  "POST /v1/templates/commit": "write",
  "POST /v1/templates/{id}/redo": "write",
  "DELETE /v1/templates/{id}": "write",
  "PUT /v1/templates/{id}/alias": "write",
  "PUT /v1/templates/{id}/labels": "write",
  "PUT /v1/templates/{id}/protection": "write",
  "POST /v1/templates/{id}/compat/adopt": "write",
  // A bundle contains the whole template, with its memory.
  "GET /v1/templates/{id}/export": "write",
  "POST /v1/import": "write",
  "POST /v1/retention": "write",

  "GET /v1/uploads/{sha256}": "read",
  "GET /v1/uploads/{sha256}/content": "write",
  "PUT /v1/uploads/{sha256}": "write",

  "GET /v1/tags": "read",
  "GET /v1/tags/{name}": "read",
  "PUT /v1/tags/{name}": "write",
  "DELETE /v1/tags/{name}": "write",
  "POST /v1/tags/{name}/rollback": "write",

  "GET /v1/jobs": "read",
  "GET /v1/jobs/{id}": "read",
  "GET /v1/jobs/{id}/events": "read",
  "GET /v1/jobs/{id}/log": "read",
  "POST /v1/jobs/{id}/cancel": "write",

  "GET /v1/artifacts": "read",
  "GET /v1/artifacts/{id}": "read",
  "GET /v1/artifacts/{id}/why": "read",
  "GET /v1/artifacts/{id}/packages": "read",
  "GET /v1/artifacts/{id}/swarm": "read",
  // Needs the artifact's download token, or the role write.
  "GET /v1/artifacts/{id}/content": "open",
  "POST /v1/artifacts/{id}/undelete": "write",

  "POST /v1/resolve": "read",
  "GET /v1/sandboxes": "read",
  "GET /v1/sandboxes/{id}": "read",
  "POST /v1/sandboxes": "use",
  "DELETE /v1/sandboxes/{id}": "use",
  "POST /v1/sandboxes/{id}/processes": "use",
  "GET /v1/sandboxes/{id}/processes": "use",
  "GET /v1/sandboxes/{id}/processes/{pid}/output": "use",
  "POST /v1/sandboxes/{id}/processes/{pid}/input": "use",
  "PUT /v1/sandboxes/{id}/processes/{pid}": "use",
  "GET /v1/sandboxes/{id}/files": "use",
  "PUT /v1/sandboxes/{id}/files": "use",
  "DELETE /v1/sandboxes/{id}/files": "use",
  "GET /v1/sandboxes/{id}/files/info": "use",
  "GET /v1/sandboxes/{id}/files/list": "use",
  "GET /v1/sandboxes/{id}/log": "use",
  "PUT /v1/sandboxes/{id}/network": "use",
  "PUT /v1/sandboxes/{id}/timeout": "use",
  "POST /v1/sandboxes/{id}/pause": "use",
  "POST /v1/sandboxes/{id}/resume": "use",
  "POST /v1/sandboxes/{id}/fork": "use",
  "GET /v1/sandboxes/{id}/stats": "read",
  "POST /v1/sandboxes/{id}/snapshots": "write",
  "POST /v1/sandboxes/{id}/rollback": "write",

  "GET /v1/volumes": "read",
  "GET /v1/volumes/{name}": "read",
  // A volume may have what belongs to somebody else.
  "POST /v1/volumes": "write",
  "DELETE /v1/volumes/{name}": "write",

  "GET /v1/runtime-refs": "read",
  "POST /v1/runtime-refs": "write",
  "DELETE /v1/runtime-refs": "write",
  "PUT /v1/nodes/self/runtime-refs": "write",

  "GET /v1/snapshots": "read",
  "GET /v1/snapshots/{id}": "read",
  "GET /v1/snapshots/{id}/nodes": "read",
  "GET /v1/snapshots/{id}/runtime-refs": "read",
  "GET /v1/snapshot-operations/{id}": "read",
  "GET /v1/lineage": "read",
  "POST /v1/snapshots/{id}/nodes": "write",
  "DELETE /v1/snapshots/{id}": "write",
  "PUT /v1/snapshots/{id}/protection": "write",
  "GET /v1/snapshots/{id}/export": "write",

  "GET /v1/compat": "read",
  "GET /v1/compat/preview": "read",
  "GET /v1/compat/resnapshot": "read",
  "POST /v1/compat/rescan": "write",
  "POST /v1/compat/resnapshot/resume": "write",

  "GET /v1/nodes": "read",
  "GET /v1/nodes/self": "read",
  "GET /v1/nodes/{id}": "read",
  "GET /v1/storage": "read",
  "GET /v1/cluster": "read",
  "GET /v1/cluster/refused": "read",
  "GET /v1/swarms": "read",
  "GET /v1/events": "read",
  "GET /v1/debug": "admin",
  "POST /v1/gc": "admin",
  "POST /v1/backup": "admin",
  "POST /v1/restore": "admin",
  "GET /v1/restore": "admin",
  "DELETE /v1/nodes/{id}": "admin",
  "POST /v1/nodes/{id}/drain": "admin",
  "POST /v1/cluster/join-tokens": "admin",
  "DELETE /v1/cluster/join-tokens/{id}": "admin",
  "POST /v1/cluster/join": "admin",
  "POST /v1/cluster/connect": "admin",
  "POST /v1/cluster/leave": "admin",

  "GET /v1/webhooks": "admin",
  "POST /v1/webhooks": "admin",
  "GET /v1/webhooks/{name}": "admin",
  "PUT /v1/webhooks/{name}": "admin",
  "DELETE /v1/webhooks/{name}": "admin",
  "POST /v1/webhooks/{name}/test": "admin",
  "POST /v1/webhooks/{name}/retry": "admin",

  "GET /v1/tokens": "admin",
  "POST /v1/tokens": "admin",
  "DELETE /v1/tokens": "admin",
  "DELETE /v1/tokens/{id}": "admin",
  "GET /v1/audit": "admin",
  "GET /v1/audit/verification": "admin",
};

/** The same for the routes of E2B's API, below `/e2b`. */
export const E2B_ROLES: Readonly<Record<string, Need>> = {
  "GET /sandboxes": "read",
  "GET /sandboxes/{id}": "read",
  "GET /sandboxes/{id}/metrics": "read",
  "POST /sandboxes": "use",
  "DELETE /sandboxes/{id}": "use",
  "POST /sandboxes/{id}/timeout": "use",
  "POST /sandboxes/{id}/refreshes": "use",
  "POST /sandboxes/{id}/connect": "use",
  "POST /sandboxes/{id}/resume": "use",
  "POST /sandboxes/{id}/pause": "use",
  "POST /sandboxes/{id}/fork": "use",
  "GET /sandboxes/{id}/logs": "use",
  "PUT /sandboxes/{id}/network": "use",
  "POST /sandboxes/{id}/snapshots": "write",
  "GET /snapshots": "read",
  "GET /templates": "read",
  "GET /templates/{id}": "read",
  "GET /templates/aliases/{name}": "read",
  "DELETE /templates/{id}": "write",
  "GET /teams": "read",
  "POST /templates": "write",
  "GET /templates/{id}/files/{hash}": "write",
  "POST /templates/{id}/builds/{build}": "write",
  "GET /templates/{id}/builds/{build}/status": "read",
  "GET /templates/{id}/tags": "read",
  "POST /templates/tags": "write",
  "DELETE /templates/tags": "write",
  "GET /templates/compat": "read",
  "POST /templates/compat/{id}/adopt-baseline": "write",
  "POST /templates/{id}": "write",
  "PATCH /templates/{id}": "write",
  "GET /templates/{id}/builds/{build}/logs": "read",
  "POST /sandboxes/{id}/rollback": "write",
  // Its address has a secret.
  "PUT /uploads/{node}": "open",
};

/** The same for the routes of CubeMaster's API. */
export const CUBE_ROLES: Readonly<Record<string, Need>> = {
  "GET /cube/template": "read",
  "POST /cube/template": "write",
  "DELETE /cube/template": "write",
  "PUT /cube/template/{id}/alias": "write",
  "POST /cube/template/from-image": "write",
  "GET /cube/template/from-image": "read",
  "POST /cube/template/redo": "write",
  "GET /cube/template/build/{id}/status": "read",
  "GET /cube/template/compat": "read",
  "POST /cube/template/compat": "write",
  "GET /cube/rootfs-artifact": "read",
  // Needs the artifact's download token, or the role write.
  "GET /cube/template/artifact/download": "open",
  // A certificate is no secret, and hosts have no token.
  "GET /cube/ca/{filename}": "open",
  "POST /cube/sandbox/preview": "read",
  "POST /cube/sandbox/commit": "write",
  "POST /cube/sandbox/rollback": "write",
  "POST /cube/sandbox/{id}/rollback": "write",
  "GET /cube/snapshot": "read",
  "GET /cube/snapshot/storage": "read",
  "GET /cube/snapshot/{id}": "read",
  "GET /cube/snapshot/{id}/compatible-nodes": "read",
  "POST /cube/snapshot": "write",
  "DELETE /cube/snapshot/{id}": "write",
  "GET /cube/operation/{id}": "read",
  "GET /internal/meta/nodes": "read",
  "GET /internal/meta/nodes/{id}": "read",
};

/** The status page has rules of its own, see `actionRole` there. */
const isOfPage = (path: string): boolean => path === "/ui" || path.startsWith("/ui/");

export function needOf(c: AppContext): Need {
  const route = routeOf(c);
  if (isOfPage(c.req.path)) return "open";
  // Such a request is answered with 404 or 405.
  if (route === "unmatched") return isChange(c.req.method) ? "use" : "open";
  const method = c.req.method === "HEAD" ? "GET" : c.req.method;
  const role = route.startsWith(E2B_BASE)
    ? E2B_ROLES[`${method} ${route.slice(E2B_BASE.length)}`]
    : (LEAST_ROLES[`${method} ${route}`] ?? CUBE_ROLES[`${method} ${route}`]);
  return role ?? "admin";
}
