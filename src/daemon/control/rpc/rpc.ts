/** Serves the methods of a protocol to other members, and calls them on other members. */
import { AppError, isAppError } from "../../../domain/index.ts";
import { requestPeer, decodeJson, encodeJson, type Transport } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type {
  RpcHandlers,
  RpcMethod,
  RpcMethods,
  RpcProtocol,
  RpcRequest,
  RpcResponse,
} from "./protocol.ts";

const DEFAULT_TIMEOUT_MS = 3_000;

export type RpcDeps = NodeDeps<"transport" | "members">;

interface CallOptions {
  /** Replaces the method's time limit. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

export interface RpcClient<Methods extends RpcMethods> {
  /** @throws AppError peer_unreachable, wire_invalid, and what the member's handler has thrown */
  call<Name extends keyof Methods & string>(
    nodeId: string,
    name: Name,
    request: RpcRequest<Methods[Name]>,
    options?: CallOptions,
  ): Promise<RpcResponse<Methods[Name]>>;
}

/** A handler whose types were checked against its method's schemas by `RpcHandlers`. */
type Handler = (request: object, peer?: string) => object | Promise<object>;

/** Handlers get the caller's peer id after the request. */
export function serveRpc<Methods extends RpcMethods>(
  transport: Pick<Transport, "handle">,
  { id, subject, methods, omits, requestSchema }: RpcProtocol<Methods>,
  handlers: NoInfer<RpcHandlers<Methods, [peer: string]>>,
): void {
  const [only = ""] = Object.keys(methods);
  transport.handle(id, async (peer, body) => {
    const { v: _version, what, ...request } = decodeJson(requestSchema, body, subject);
    const handler = handlers[omits?.what ? only : String(what)] as Handler;
    const response = await handler(request, peer);
    if (response instanceof Uint8Array) return response;
    return encodeJson(omits?.responseVersion ? response : { v: 1, ...response });
  });
}

/** @param local handlers for calls to this node, which then need no transport */
export function createRpcClient<Methods extends RpcMethods>(
  { transport, members }: RpcDeps,
  { id, methods, omits }: RpcProtocol<Methods>,
  local?: NoInfer<RpcHandlers<Methods>>,
): RpcClient<Methods> {
  const call = async (
    nodeId: string,
    name: string,
    request: object,
    options?: CallOptions,
  ): Promise<unknown> => {
    const { response, timeoutMs = DEFAULT_TIMEOUT_MS } = methods[name] as RpcMethod;
    if (local !== undefined && nodeId === members.self) {
      const result = await (local[name] as Handler)(request);
      return response === "bytes" ? result : response.parse(result);
    }
    const to = members.findPeer(nodeId);
    if (to === undefined) throw new AppError("peer_unreachable", `${nodeId} is not a member`);
    const body = encodeJson({ v: 1, what: omits?.what ? undefined : name, ...request });
    const read = (bytes: Uint8Array): object =>
      response === "bytes" ? bytes : decodeJson(response, bytes, `the response of ${nodeId}`);
    try {
      const limits = { ...options, timeoutMs: options?.timeoutMs ?? timeoutMs };
      return await requestPeer(transport, { to, protocol: id, body, read }, limits);
    } catch (error) {
      if (!isAppError(error, "peer_unreachable")) throw error;
      // The message names the node, because operators don't know peer ids.
      const { cause } = error;
      throw new AppError("peer_unreachable", `${nodeId} cannot be reached`, { cause });
    }
  };
  return { call: call as RpcClient<Methods>["call"] };
}
