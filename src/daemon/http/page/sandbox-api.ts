/**
 * Sends the status page's requests about a sandbox to the API of the node that has it, on behalf of
 * the page's visitor. That node decides what the visitor may do, and has it in its audit trail.
 */
import { request, type IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AppError, type Caller, type Queries } from "../../../domain/index.ts";
import { callerHeader } from "../forward/forwarded-caller.ts";
import { CALLER_HEADER, type Bindings, type SandboxRelay } from "../kit/ports.ts";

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
  /** @throws AppError peer_unreachable when the sandbox's node gives no answer */
  send(idOrName: string, call: SandboxCall): Promise<Response>;
}

export interface SandboxApiDeps {
  readonly queries: Pick<Queries, "sandboxes" | "nodeId">;
  readonly relay?: SandboxRelay;
  /** This node's own API. */
  readonly fetch: (request: Request, bindings: Bindings) => Response | Promise<Response>;
}

const JSON_TYPE = "application/json";

export function createSandboxApi({ queries, relay, fetch }: SandboxApiDeps): SandboxApi {
  return {
    async send(id, call) {
      const path = `/v1/sandboxes/${encodeURIComponent(id)}${call.path ?? ""}`;
      const { caller, from, body } = call;
      const headers: Record<string, string> = {
        host: "localhost",
        [CALLER_HEADER]: callerHeader({ caller, from, via: queries.nodeId }),
        ...(body === undefined ? {} : { "content-type": call.contentType ?? JSON_TYPE }),
      };
      const isHere = queries.sandboxes().some((one) => one.sandbox_id === id || one.name === id);
      const node = isHere ? undefined : await relay?.nodeOf(id);
      if (node !== undefined && relay !== undefined) {
        return askNode(relay, node, { ...call, path, headers });
      }
      const { method = "GET", signal } = call;
      const asked = new Request(`http://localhost${path}`, {
        method,
        headers,
        ...(body === undefined ? {} : { body, duplex: "half" }),
        ...(signal === undefined ? {} : { signal }),
      });
      return fetch(asked, { door: "member" });
    },
  };
}

type Asked = Pick<SandboxCall, "method" | "body" | "signal"> & {
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
};

async function askNode(relay: SandboxRelay, node: string, asked: Asked): Promise<Response> {
  const { method = "GET", body, path, headers, signal } = asked;
  const connection = await relay.connect(node);
  const end = () => void connection.destroy();
  signal?.addEventListener("abort", end, { once: true });
  connection.once("close", () => signal?.removeEventListener("abort", end));
  const outgoing = request({
    createConnection: () => connection,
    method,
    path,
    headers: { ...headers, connection: "close" },
  });
  const answered = new Promise<IncomingMessage>((resolve, reject) => {
    outgoing.once("response", resolve);
    outgoing.on("error", reject);
    outgoing.once("close", () => reject(new Error("the connection was closed")));
  });
  if (typeof body === "object") {
    // The answer may come before the end of the body.
    const parts = Readable.fromWeb(body as Parameters<typeof Readable.fromWeb>[0]);
    pipeline(parts, outgoing).catch(() => undefined);
  } else outgoing.end(body);
  try {
    return responseOf(await answered);
  } catch (cause) {
    connection.destroy();
    throw new AppError("peer_unreachable", `node ${node} has cut the connection`, { cause });
  }
}

/** Statuses whose answers have no body. */
const BODILESS = new Set([204, 304]);

function responseOf(answer: IncomingMessage): Response {
  const { statusCode: status = 502, headers } = answer;
  const init = { status, headers: { "content-type": headers["content-type"] ?? JSON_TYPE } };
  if (!BODILESS.has(status)) return new Response(Readable.toWeb(answer) as ReadableStream, init);
  answer.resume();
  return new Response(null, init);
}
