/**
 * Describes requests between members. A method is a name and two schemas. A request is the JSON
 * object `{ v: 1, what: NAME, …fields }`, and its response is `{ v: 1, …fields }`. Both sides
 * ignore unknown fields, so an upgrade can add some. An unknown method gets `wire_invalid`.
 */
import { z } from "zod";
import type { Transport } from "../../../gossip/index.ts";

export interface RpcMethod {
  /** The fields besides `v` and `what`. */
  readonly request: z.ZodObject;
  /** `bytes` for a response that is not JSON. */
  readonly response: z.ZodType<object> | "bytes";
  /** Three seconds if absent. */
  readonly timeoutMs?: number;
}

export type RpcMethods = Readonly<Record<string, RpcMethod>>;

interface ProtocolSpec<Methods extends RpcMethods> {
  readonly id: Parameters<Transport["request"]>[1];
  /** Names an invalid request in the error that is sent back. */
  readonly subject: string;
  readonly methods: Methods;
  /** Fields that this protocol's messages lack. Without `what` there is one method. */
  readonly omits?: { readonly what?: true; readonly responseVersion?: true };
}

export interface RpcProtocol<Methods extends RpcMethods> extends ProtocolSpec<Methods> {
  /** Accepts a whole request of any method. */
  readonly requestSchema: z.ZodType<Record<string, unknown>>;
}

/** A value that is only encoded: it may be read-only, and need not allow unknown fields. */
type Outgoing<T> = T extends readonly (infer Item)[]
  ? readonly Outgoing<Item>[]
  : T extends object
    ? { readonly [K in keyof T as unknown extends T[K] ? never : K]: Outgoing<T[K]> }
    : T;

export type RpcRequest<Method extends RpcMethod> = Outgoing<z.output<Method["request"]>>;

export type RpcResponse<Method extends RpcMethod> = Method["response"] extends "bytes"
  ? Uint8Array
  : z.output<Method["response"]>;

type HandlerResult<Method extends RpcMethod> = Method["response"] extends "bytes"
  ? Uint8Array
  : Outgoing<z.input<Method["response"]>>;

/** One function for each method. What it throws is thrown at the caller, with its code. */
export type RpcHandlers<Methods extends RpcMethods, More extends unknown[] = []> = {
  readonly [Name in keyof Methods]: (
    request: z.output<Methods[Name]["request"]>,
    ...more: More
  ) => HandlerResult<Methods[Name]> | Promise<HandlerResult<Methods[Name]>>;
};

export function defineProtocol<const Methods extends RpcMethods>(
  spec: ProtocolSpec<Methods>,
): RpcProtocol<Methods> {
  const [first, ...others] = Object.entries(spec.methods).map(([name, { request }]) =>
    z.looseObject({
      v: z.literal(1),
      ...(spec.omits?.what ? {} : { what: z.literal(name) }),
      ...request.shape,
    }),
  );
  if (first === undefined) throw new Error(`the protocol ${spec.id} has no method`);
  const requestSchema = spec.omits?.what ? first : z.discriminatedUnion("what", [first, ...others]);
  return { ...spec, requestSchema };
}
