/**
 * Sends the status page's requests about a sandbox to the API of the node that has it, on behalf of
 * the page's visitor. That node decides what the visitor may do, and has it in its audit trail.
 */
import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { LOG_HEADERS, ownReference, type Caller, type Services } from "../../../domain/index.ts";
import { memberHeaders, requestMember } from "../forward/client.ts";
import { findObjectNode } from "../forward/object-node.ts";
import type { Bindings, SandboxRelay } from "../kit/ports.ts";

/** The page's visitor, whom the page has identified. */
export interface Visitor {
  readonly caller: Caller;
  /** Address of the visitor. */
  readonly from: string;
}

export interface SandboxCall extends Visitor {
  readonly method?: "GET" | "POST" | "PUT" | "DELETE";
  /** Path below the sandbox, with its query: `/files?path=/srv`. */
  readonly path?: string;
  readonly body?: string | ReadableStream<Uint8Array>;
  readonly contentType?: string;
  readonly signal?: AbortSignal;
}

export interface SandboxApi {
  /** @throws AppError peer_unreachable when the sandbox's node does not respond */
  send(idOrName: string, call: SandboxCall): Promise<Response>;
}

export interface SandboxApiDeps {
  readonly services: Pick<Services, "nodeId">;
  readonly relay?: SandboxRelay;
  /** This node's own API. */
  readonly fetch: (request: Request, bindings: Bindings) => Response | Promise<Response>;
}

const JSON_TYPE = "application/json";

interface OnBehalfCall extends Visitor, Pick<SandboxCall, "body" | "contentType" | "signal"> {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** The object whose node serves the request. Default: this node does. */
  readonly target?: { kind: "sandbox" | "volume"; reference: string; isDeleted: boolean };
}

/** @throws AppError peer_unreachable when the target's node does not respond */
export async function sendOnBehalf(
  { services, relay, fetch }: SandboxApiDeps,
  { caller, from, method, path, body, signal, target, ...call }: OnBehalfCall,
): Promise<Response> {
  const onBehalfOf = { caller, from, via: services.nodeId };
  const type = body === undefined ? undefined : { "content-type": call.contentType ?? JSON_TYPE };
  const headers = { ...call.headers, ...type };
  if (relay !== undefined && target !== undefined) {
    const reference = ownReference(caller.project, target.reference);
    const node = await findObjectNode(relay, target.kind, reference, target.isDeleted);
    const remote = { method, path, headers, onBehalfOf, signal };
    if (node !== undefined)
      return toWebResponse(await requestMember(relay, node, { ...remote, body: toNodeBody(body) }));
  }
  const request = new Request(`http://localhost${path}`, {
    method,
    headers: { ...headers, ...memberHeaders(onBehalfOf) },
    ...(body === undefined ? {} : { body, duplex: "half" }),
    ...(signal === undefined ? {} : { signal }),
  });
  return fetch(request, { listener: "member" });
}

export const createSandboxApi = (deps: SandboxApiDeps): SandboxApi => ({
  send: (id, { method = "GET", path = "", ...call }) =>
    sendOnBehalf(deps, {
      ...call,
      method,
      path: `/v1/sandboxes/${encodeURIComponent(id)}${path}`,
      target: {
        kind: "sandbox",
        reference: id,
        isDeleted: method === "DELETE" && path === "",
      },
    }),
});

const toNodeBody = (body: SandboxCall["body"]) =>
  typeof body === "object"
    ? Readable.fromWeb(body as Parameters<typeof Readable.fromWeb>[0])
    : body;

/** Statuses whose responses have no body. */
const BODILESS = new Set([204, 304]);
const KEPT_HEADERS = ["content-type", ...Object.values(LOG_HEADERS)];

function toWebResponse(response: IncomingMessage): Response {
  const { statusCode: status = 502, headers } = response;
  const init = { status, headers: new Headers({ "content-type": JSON_TYPE }) };
  for (const name of KEPT_HEADERS) {
    const value = headers[name];
    if (typeof value === "string") init.headers.set(name, value);
  }
  if (!BODILESS.has(status)) return new Response(Readable.toWeb(response) as ReadableStream, init);
  response.resume();
  return new Response(null, init);
}
