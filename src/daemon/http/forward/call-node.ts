/** Sends another node a request of this node's own making, on behalf of the current caller. */
import { text as readText } from "node:stream/consumers";
import { AppError } from "../../../domain/index.ts";
import type { AppContext, AppDeps } from "../kit/ports.ts";
import { connectionLost, requestMember } from "./client.ts";
import { forwardingContext } from "./context.ts";

export interface NodeCall {
  readonly nodeId: string;
  readonly method: string;
  readonly path: string;
  /** JSON. */
  readonly body?: string | undefined;
}

/** Headers that clients read. */
const KEPT_HEADERS = ["content-type", "retry-after", "should-retry", "x-operation-id"];

/**
 * Reads the whole response, so it must be a small one.
 * @throws AppError peer_unreachable
 */
export async function callNode(
  { relay, services }: Pick<AppDeps, "relay" | "services">,
  c: AppContext,
  { nodeId, ...request }: NodeCall,
): Promise<Response> {
  if (relay === undefined) throw new AppError("peer_unreachable", `no way to node ${nodeId}`);
  const { onBehalfOf, headers } = forwardingContext(c, services.nodeId);
  const response = await requestMember(relay, nodeId, {
    ...request,
    headers: { ...headers, "content-type": "application/json" },
    onBehalfOf,
    signal: c.req.raw.signal,
  });
  const body = await readText(response).catch((cause: unknown) => {
    throw connectionLost(nodeId, cause);
  });
  c.set("passedOn", true);
  const kept = Object.entries(response.headers).filter(([name]) => KEPT_HEADERS.includes(name));
  return new Response(body === "" ? null : body, {
    status: response.statusCode ?? 502,
    headers: kept.map(([name, value]): [string, string] => [name, String(value)]),
  });
}
