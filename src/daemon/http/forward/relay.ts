/**
 * Forwards a request to the node of its route's target, streaming in both directions. The other
 * node trusts this one, which has checked the caller.
 */
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import {
  assertUpgraded,
  isAppError,
  findSandbox,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { requestMember } from "./client.ts";
import { endToEndHeaders, pipeResponse } from "./proxy.ts";
import { listenerKind, type AppContext, type AppDeps, type SandboxRelay } from "../kit/ports.ts";
import { isChange, routePolicy, targetParam } from "../kit/route-table.ts";
import { findObjectNode } from "./object-node.ts";
import { findPageNode, toPageHeaders } from "./page-node.ts";
import { forwardingContext } from "./context.ts";

/**
 * Returns the node of the route's target, or several nodes to try in turn. Undefined if this node
 * serves the request.
 */
async function findTargetNode(
  { services }: Pick<AppDeps, "services">,
  relay: SandboxRelay,
  c: AppContext,
): Promise<string | string[] | undefined> {
  const { target, deletesTarget } = routePolicy(c);
  switch (target) {
    case "local":
      return undefined;
    case "sandbox":
      // Also for a sandbox of this node, which may have a duplicate.
      return findObjectNode(relay, target, targetParam(c), deletesTarget);
    case "volume":
      return findObjectNode(relay, target, targetParam(c), deletesTarget);
    case "node":
      return targetParam(c) === services.nodeId ? undefined : targetParam(c);
    case "artifact":
      return services.artifacts.listSources(targetParam(c));
    case "page":
      return findPageNode({ relay, services }, c);
  }
}

/**
 * Finds the sandbox that a request names among those of this node. An id takes precedence over a
 * name, as in the services that act on the sandbox.
 */
function findLocalSandbox(
  services: Pick<AppDeps["services"], "sandboxes">,
  idOrName: string,
): SandboxInfo | undefined {
  return findSandbox(services.sandboxes.listLocal(idOrName), idOrName);
}

/** Another member may not know yet that a sandbox has left this node. */
function findNewNode(
  services: AppDeps["services"],
  { gate }: SandboxRelay,
  c: AppContext,
): string | undefined {
  const nodeId = routePolicy(c).target === "sandbox" ? gate?.movedTo(targetParam(c)) : undefined;
  const isHere = nodeId !== undefined && findLocalSandbox(services, targetParam(c)) !== undefined;
  return isHere ? undefined : nodeId;
}

/** Forwards the request, unless this node serves it. @returns undefined in that case */
export async function relayToNode(
  deps: Pick<AppDeps, "relay" | "services">,
  c: AppContext,
): Promise<Response | undefined> {
  const { relay, services } = deps;
  const { incoming, outgoing } = c.env ?? {};
  if (relay === undefined || incoming === undefined || outgoing === undefined) return undefined;
  const isForSandbox = routePolicy(c).target === "sandbox";
  const leave = isForSandbox ? await relay.gate?.enter(targetParam(c)) : undefined;
  if (leave !== undefined) outgoing.on("close", leave);
  if (outgoing.closed) leave?.();
  c.set("leaveGate", leave);
  const found =
    listenerKind(c) === "member"
      ? findNewNode(services, relay, c)
      : await findTargetNode(deps, relay, c);
  const nodes = [found ?? []].flat();
  if (nodes.length === 0) return undefined;
  leave?.();
  if (routePolicy(c).changesRules === true) {
    const facts = nodes.map((nodeId) => services.nodes.get(nodeId));
    assertUpgraded(facts, "adding to a sandbox's rules");
  }
  c.set("passedOn", true);
  const clientGone = new AbortController();
  outgoing.once("close", () => clientGone.abort());
  const { onBehalfOf, headers } = forwardingContext(c, services.nodeId);
  // The other node must not see the secret.
  const { authorization: _token, "x-api-key": _key, ...rest } = endToEndHeaders(incoming.headers);
  const page = routePolicy(c).target === "page" ? toPageHeaders(c) : undefined;
  // Without its body, a request can still be served by the next node or here after a failure.
  const mayFallBack = (page !== undefined || Array.isArray(found)) && !isChange(c.req.method);
  const { pathname, search } = new URL(c.req.url);
  for (const node of nodes) {
    const response = await requestMember(relay, node, {
      method: incoming.method,
      path: (page === undefined ? c.req.path : pathname) + search,
      headers: { ...rest, ...headers, ...page, ...(mayFallBack && { "content-length": "0" }) },
      host: page?.host,
      body: mayFallBack ? undefined : incoming,
      isInteractive: routePolicy(c).upload?.interactive,
      onBehalfOf,
      signal: clientGone.signal,
    }).catch((error: unknown) => {
      if (!mayFallBack || !isAppError(error, "peer_unreachable")) throw error;
    });
    if (response === undefined) continue;
    await pipeResponse(response, outgoing);
    return RESPONSE_ALREADY_SENT;
  }
  c.set("passedOn", false);
  return undefined;
}
