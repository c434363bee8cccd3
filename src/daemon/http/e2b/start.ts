/** Starts sandboxes for E2B's clients, spread over the cluster. */
import { createHash } from "node:crypto";
import {
  ANY_NODE,
  AppError,
  isAppError,
  isCreationInProgress,
  nodeCapabilities,
  type DriverCapability,
  type RunSandboxRequest,
  type StartOptions,
  renameFields,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { callNode } from "../forward/call-node.ts";
import { E2B_BASE, listenerKind, type AppContext } from "../kit/ports.ts";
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

/** The client's names of the fields of a start. */
const CLIENT_NAMES = {
  template_id: "templateID",
  labels: "metadata",
  env: "envVars",
  volumes: "volumeMounts",
  cpus: "cpuCount",
  memory: "memoryMB",
  timeout_s: "timeout",
  idle_timeout_s: "timeout",
  egress: "network",
  "egress/proxy": "network/egressProxy",
  "network/allow_out": "network/allowOut",
  "network/deny_out": "network/denyOut",
  allow_out: "allowOut",
};

interface StartInput extends Pick<StartOptions, "among"> {
  readonly wanted: RunSandboxRequest;
  /** Path of the API in the response's `Location`. */
  readonly base?: string;
}

/** @throws AppError as `SandboxService.run` */
async function startSandbox(
  deps: E2bDeps,
  c: AppContext,
  { wanted, base = E2B_BASE, ...placement }: StartInput,
): Promise<Response> {
  assertOffered(deps, wanted);
  const context = { ...callContext(c), signal: c.req.raw.signal };
  const sandbox = await deps.services.sandboxes
    .run({ ...wanted, node: ANY_NODE }, context, {
      capabilities: wanted.network === undefined ? ["runsGuests"] : ["runsGuests", "networkRules"],
      withTokens: true,
      isMonitored: true,
      dialect: "e2b",
      ...placement,
    })
    .catch((error: unknown) => {
      throw renameFields(error, CLIENT_NAMES);
    });
  c.set("subject", sandbox.sandbox_id);
  const headers = { location: `${base}/sandboxes/${sandbox.sandbox_id}` };
  return json(await sandboxView(c, sandbox, deps), 201, headers);
}

/** Gets the view of another node's sandbox. @throws AppError peer_unreachable */
async function connectThere(
  deps: E2bDeps,
  c: AppContext,
  { node_id, sandbox_id }: { readonly node_id: string; readonly sandbox_id: string },
): Promise<Response> {
  const response = await callNode(deps, c, {
    nodeId: node_id,
    method: "POST",
    path: `/e2b/sandboxes/${sandbox_id}/connect`,
    body: JSON.stringify({ timeout: 1 }),
  });
  const status = response.status === 200 ? 201 : response.status;
  return json(await response.json(), status, status >= 500 ? { "should-retry": "false" } : {});
}

/** The name of a sandbox that was started with an idempotency key, equal at every node. */
function idempotentName(c: AppContext, body: unknown): string | undefined {
  const key = c.req.header("idempotency-key");
  if (key === undefined) return undefined;
  const parts = JSON.stringify([c.get("actor"), key, body]);
  return `once-${createHash("sha256").update(parts).digest("hex").slice(0, 32)}`;
}

/**
 * Responds to a retried request with the sandbox that another node has started for the first one.
 * @throws AppError idempotency_in_progress while that starts
 */
async function respondWithNamed(deps: E2bDeps, c: AppContext, name: string): Promise<Response> {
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

/**
 * Starts a sandbox, or responds with the sandbox of an earlier request with the same idempotency
 * key and body.
 * @throws AppError as `SandboxService.run`, idempotency_in_progress
 */
export async function startOnce(
  deps: E2bDeps,
  c: AppContext,
  { body, wanted, ...options }: StartInput & { readonly body: unknown },
): Promise<Response> {
  const name = listenerKind(c) === "member" ? c.req.query("name") : idempotentName(c, body);
  if (name === undefined) return startSandbox(deps, c, { wanted, ...options });
  try {
    return await startSandbox(deps, c, { wanted: { ...wanted, name }, ...options });
  } catch (error) {
    const isHeld = isAppError(error, "sandbox_unavailable") && isCreationInProgress(error);
    const isTaken = isHeld || isAppError(error, "sandbox_already_exists");
    if (!isTaken || listenerKind(c) === "member") throw error;
    return respondWithNamed(deps, c, name);
  }
}
