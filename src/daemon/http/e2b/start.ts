/** Starts sandboxes on a node that has capacity and a snapshot of their template. */
import { createHash } from "node:crypto";
import { text } from "node:stream/consumers";
import {
  AppError,
  isAppError,
  isErrorCode,
  nodeCapabilities,
  type ErrorCode,
  type Services,
  type RunSandboxRequest,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { connectionLost, requestMember } from "../forward/client.ts";
import { forwardingContext } from "../forward/context.ts";
import { listenerKind, type AppContext, type RouteDeps } from "../kit/ports.ts";
import { callContext } from "../v1/templates.ts";
import { notOffered } from "./body.ts";
import type { E2bError } from "./error-response.ts";
import type { E2bDeps } from "./route.ts";
import { sandboxView } from "./views.ts";

/** Errors after which another node may still succeed. */
const NODE_SPECIFIC_ERRORS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "no_capacity",
  "template_has_no_ready_replica",
  "template_stale_needs_redo",
  "driver_unavailable",
  "driver_unsupported",
  "peer_unreachable",
]);

interface NodeResponse {
  readonly status: number;
  readonly body: string;
}

/** Returns the error in a node's response, if another node may still succeed. */
function parseNodeError(body: string): AppError | undefined {
  const { error_code: code = "", message } = JSON.parse(body) as Partial<E2bError>;
  return isErrorCode(code) && NODE_SPECIFIC_ERRORS.has(code)
    ? new AppError(code, message)
    : undefined;
}

/**
 * Sends a request to another node's E2B API.
 * @throws AppError peer_unreachable; wire_invalid when nobody knows whether it was carried out;
 *   errors after which another node may still succeed
 */
async function postToNode(
  { relay, services }: Pick<RouteDeps, "relay" | "services">,
  c: AppContext,
  nodeId: string,
  { path, body }: { readonly path: string; readonly body: unknown },
): Promise<NodeResponse> {
  if (relay === undefined) throw new AppError("peer_unreachable", `no way to node ${nodeId}`);
  const { onBehalfOf, headers } = forwardingContext(c, services.nodeId);
  // Not peer_unreachable: the sandbox may have been started, so no other node must be tried.
  const lostResponseCode = "wire_invalid";
  const response = await requestMember(relay, nodeId, {
    method: "POST",
    path,
    headers: { ...headers, "content-type": "application/json" },
    body: JSON.stringify(body),
    onBehalfOf,
    // If the client disconnects, the other node cancels the start.
    signal: c.req.raw.signal,
    lostResponseCode,
  });
  const nodeResponse = {
    status: response.statusCode ?? 502,
    body: await text(response).catch((cause: unknown) => {
      throw connectionLost(nodeId, lostResponseCode, cause);
    }),
  };
  const nodeError = parseNodeError(nodeResponse.body);
  if (nodeError !== undefined) throw nodeError;
  c.set("passedOn", true);
  return nodeResponse;
}

const toResponse = ({ status, body }: NodeResponse, asStatus = status): Response =>
  json(JSON.parse(body), asStatus, asStatus >= 500 ? { "should-retry": "false" } : {});

/** Nodes on which the template can be started, in any order. */
const holders = (services: Services, templateId: string): string[] =>
  services.templates
    .replicas(templateId)
    .filter(({ status, node_id }) => status === "READY" && services.nodes.get(node_id).healthy)
    .map(({ node_id }) => node_id);

/** @throws AppError invalid_request if the node's driver does not enforce network rules */
export function assertNetworkRules({ services }: E2bDeps, field: string): void {
  const node = services.nodes.get("self");
  if (nodeCapabilities(node).networkRules) return;
  const { driver } = node;
  throw notOffered(field, `is not enforced by this node's driver (${driver})`);
}

/** @throws AppError driver_unsupported, invalid_request naming a field */
function assertOffered(deps: E2bDeps, { on_timeout, network }: RunSandboxRequest): void {
  const node = deps.services.nodes.get("self");
  const { driver, node_id } = node;
  const { pause, runsGuests } = nodeCapabilities(node);
  if (network !== undefined) assertNetworkRules(deps, "network");
  if (on_timeout === "pause" && !pause) {
    throw notOffered("autoPause", `is not offered by this node's driver (${driver})`);
  }
  if (runsGuests) return;
  const what = `node ${node_id} only makes root filesystems (driver ${driver}): it runs no sandboxes`;
  throw new AppError("driver_unsupported", what);
}

async function startHere(deps: E2bDeps, c: AppContext, wanted: RunSandboxRequest) {
  assertOffered(deps, wanted);
  const context = { ...callContext(c), signal: c.req.raw.signal };
  const sandbox = await deps.services.sandboxes.run(wanted, context);
  deps.metricsHistory.follow(sandbox.sandbox_id);
  void deps.logLines.follow(sandbox).catch(() => undefined);
  const headers = { location: `/e2b/sandboxes/${sandbox.sandbox_id}` };
  return json(await sandboxView(c, sandbox, deps), 201, headers);
}

const isNodeSpecific = (error: unknown): boolean =>
  isAppError(error) && NODE_SPECIFIC_ERRORS.has(error.code);

/**
 * Starts a sandbox on this node, or else on another that has capacity.
 * @param body the client's request, for another node
 * @throws AppError as `SandboxService.run`
 */
export async function startSandbox(
  deps: E2bDeps,
  c: AppContext,
  { wanted, path, body }: { wanted: RunSandboxRequest; path: string; body: unknown },
): Promise<Response> {
  const { services } = deps;
  if (listenerKind(c) === "member") return startHere(deps, c, wanted);
  const others = holders(services, wanted.template_id);
  const isHere = others.includes(services.nodeId) || others.length === 0;
  let firstError: unknown;
  if (isHere) {
    try {
      return await startHere(deps, c, wanted);
    } catch (error) {
      if (!isNodeSpecific(error)) throw error;
      firstError = error;
    }
  }
  const [start = 0] = deps.random.bytes(1);
  const turned = [
    ...others.slice(start % others.length),
    ...others.slice(0, start % others.length),
  ];
  const named = isAppError(firstError) ? firstError.meta["node_id"] : undefined;
  const order = new Set([...(typeof named === "string" ? [named] : []), ...turned]);
  order.delete(services.nodeId);
  for (const nodeId of order) {
    try {
      return toResponse(await postToNode(deps, c, nodeId, { path, body }));
    } catch (error) {
      if (!isNodeSpecific(error)) throw error;
      firstError ??= error;
    }
  }
  throw firstError;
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
  const path = `/e2b/sandboxes/${sandbox.sandbox_id}/connect`;
  const response = await postToNode(deps, c, sandbox.node_id, { path, body: { timeout: 1 } });
  return toResponse(response, response.status === 200 ? 201 : response.status);
}
