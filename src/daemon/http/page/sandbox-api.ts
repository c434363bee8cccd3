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
  /** Default: sandboxes. A volume is also served by its own node. */
  readonly collection?: "volumes";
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

export function createSandboxApi({ services, relay, fetch }: SandboxApiDeps): SandboxApi {
  return {
    async send(id, call) {
      const path = `/v1/${call.collection ?? "sandboxes"}/${encodeURIComponent(id)}${call.path ?? ""}`;
      const { caller, from, body, method = "GET", signal } = call;
      const onBehalfOf = { caller, from, via: services.nodeId };
      const headers: Record<string, string> =
        body === undefined ? {} : { "content-type": call.contentType ?? JSON_TYPE };
      const reference = ownReference(caller.project, id);
      const kind = call.collection === "volumes" ? "volume" : "sandbox";
      const isDeletion = method === "DELETE" && !call.path;
      const node = relay && (await findObjectNode(relay, kind, reference, isDeletion));
      if (node !== undefined && relay !== undefined) {
        const remote = { method, path, headers, body: toNodeBody(body), onBehalfOf, signal };
        return toWebResponse(await requestMember(relay, node, remote));
      }
      const request = new Request(`http://localhost${path}`, {
        method,
        headers: { ...headers, ...memberHeaders(onBehalfOf) },
        ...(body === undefined ? {} : { body, duplex: "half" }),
        ...(signal === undefined ? {} : { signal }),
      });
      return fetch(request, { listener: "member" });
    },
  };
}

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
