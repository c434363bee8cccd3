/** Starts sandboxes for E2B's clients, spread over the cluster. */
import { createHash } from "node:crypto";
import { json as readJson } from "node:stream/consumers";
import {
  ANY_NODE,
  AppError,
  nodeCapabilities,
  type DriverCapability,
  type RunSandboxRequest,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { connectionLost, requestMember } from "../forward/client.ts";
import { forwardingContext } from "../forward/context.ts";
import type { AppContext } from "../kit/ports.ts";
import { callContext } from "../v1/templates.ts";
import { notOffered } from "./body.ts";
import type { E2bDeps } from "./route.ts";
import { sandboxView } from "./views.ts";

/** @throws AppError invalid_request if the node's driver does not enforce network rules */
export function assertNetworkRules({ services }: E2bDeps, field: string): void {
  const node = services.nodes.get("self");
  if (nodeCapabilities(node).networkRules) return;
  const { driver } = node;
  throw notOffered(field, `is not enforced by this node's driver (${driver})`);
}

/** @throws AppError driver_unsupported, invalid_request naming a field that no node offers */
function assertOffered({ services }: E2bDeps, { on_timeout, network }: RunSandboxRequest): void {
  const self = services.nodes.get("self");
  const isOffered = (capability: DriverCapability) =>
    nodeCapabilities(self)[capability] ||
    services.nodes.list().some((node) => nodeCapabilities(node)[capability]);
  const { driver, node_id } = self;
  if (network !== undefined && !isOffered("networkRules")) {
    throw notOffered("network", `is not enforced by this node's driver (${driver})`);
  }
  if (on_timeout === "pause" && !isOffered("pause")) {
    throw notOffered("autoPause", `is not offered by this node's driver (${driver})`);
  }
  if (isOffered("runsGuests")) return;
  const what = `node ${node_id} only makes root filesystems (driver ${driver}): it runs no sandboxes`;
  throw new AppError("driver_unsupported", what);
}

/** @throws AppError as `SandboxService.run` */
export async function startSandbox(
  deps: E2bDeps,
  c: AppContext,
  wanted: RunSandboxRequest,
): Promise<Response> {
  assertOffered(deps, wanted);
  const context = { ...callContext(c), signal: c.req.raw.signal };
  const sandbox = await deps.services.sandboxes.run({ ...wanted, node: ANY_NODE }, context, {
    capabilities: wanted.network === undefined ? ["runsGuests"] : ["runsGuests", "networkRules"],
    withTokens: true,
    isMonitored: true,
  });
  const headers = { location: `/e2b/sandboxes/${sandbox.sandbox_id}` };
  return json(await sandboxView(c, sandbox, deps), 201, headers);
}

/** Gets the view of another node's sandbox. @throws AppError peer_unreachable */
async function connectThere(
  { relay, services }: E2bDeps,
  c: AppContext,
  { node_id, sandbox_id }: { readonly node_id: string; readonly sandbox_id: string },
): Promise<Response> {
  if (relay === undefined) throw new AppError("peer_unreachable", `no way to node ${node_id}`);
  const { onBehalfOf, headers } = forwardingContext(c, services.nodeId);
  const response = await requestMember(relay, node_id, {
    method: "POST",
    path: `/e2b/sandboxes/${sandbox_id}/connect`,
    headers: { ...headers, "content-type": "application/json" },
    body: JSON.stringify({ timeout: 1 }),
    onBehalfOf,
    signal: c.req.raw.signal,
  });
  const body: unknown = await readJson(response).catch((cause: unknown) => {
    throw connectionLost(node_id, cause);
  });
  c.set("passedOn", true);
  const status = response.statusCode === 200 ? 201 : (response.statusCode ?? 502);
  return json(body, status, status >= 500 ? { "should-retry": "false" } : {});
}

/** The name of a sandbox that was started with an idempotency key, equal at every node. */
export function idempotentName(c: AppContext, body: unknown): string | undefined {
  const key = c.req.header("idempotency-key");
  if (key === undefined) return undefined;
  const parts = JSON.stringify([c.get("actor"), key, body]);
  return `once-${createHash("sha256").update(parts).digest("hex").slice(0, 32)}`;
}

/**
 * Responds to a retried request with the sandbox that another node has started for the first one.
 * @throws AppError idempotency_in_progress while that starts
 */
export async function respondWithNamed(
  deps: E2bDeps,
  c: AppContext,
  name: string,
): Promise<Response> {
  const { items } = await deps.services.sandboxes.list({ cluster: true, name });
  const [sandbox] = items;
  if (sandbox === undefined || sandbox.status === "STARTING") {
    throw new AppError("idempotency_in_progress");
  }
  if (sandbox.node_id === deps.services.nodeId) {
    return json(await sandboxView(c, sandbox, deps), 201);
  }
  return connectThere(deps, c, sandbox);
}
