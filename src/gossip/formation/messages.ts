/** The requests and responses between nodes that have the cluster's secret. */
import { z } from "zod";
import { decodeJson, encodeJson } from "../ports/json-body.ts";
import type { Discovery } from "./ports.ts";

const MAX_BODY_BYTES = 65_536;

const name = z.string().min(1).max(256);

export const statusSchema = z.looseObject({
  node_id: name,
  catalog_id: name,
  /** Differs between two daemons, even if they run on copies of one data folder. */
  boot_id: name,
  state: z.enum(["member", "waiting", "left"]),
  /** A member's cluster; of another node, the last cluster that the node has been in or has seen. */
  cluster_id: name.optional(),
  /** Of a member: whether it is connected to a majority of the voters. */
  has_quorum: z.boolean(),
  /** Of a member: its published addresses. */
  addresses: z.array(z.string().max(1_024)).max(32),
  /** Whether the node has `bootstrap_expect`. */
  may_found: z.boolean(),
  has_records: z.boolean(),
  /** The id of the node's current attempt to found a cluster. */
  attempt: name.optional(),
});
export type Status = z.infer<typeof statusSchema>;

export const attemptSchema = z.object({
  id: name,
  founder: z.object({ node_id: name, catalog_id: name }),
  /** The names of all nodes that must promise, including the founder. */
  participants: z.array(name),
});
export type Attempt = z.infer<typeof attemptSchema>;

const requestSchema = z.discriminatedUnion("type", [
  z.looseObject({ type: z.literal("status"), from: statusSchema }),
  z.looseObject({ type: z.literal("promise"), attempt: attemptSchema }),
  z.looseObject({ type: z.literal("token"), node_id: name }),
  z.looseObject({ type: z.literal("replace"), node_id: name }),
]);
export type Request = z.infer<typeof requestSchema>;

const RESPONSES = {
  status: statusSchema,
  /** Without `refusal`, the node has stored its promise. */
  promise: z.looseObject({ node_id: name, refusal: z.string().max(4_096).optional() }),
  token: z.looseObject({ token: z.string() }),
  replace: z.looseObject({}),
} as const;
export type Response<T extends Request["type"]> = z.infer<(typeof RESPONSES)[T]>;

/** A token or a replacement is a change of the cluster's record, which may have to be repeated. */
const TIMEOUTS_MS = { status: 5_000, promise: 5_000, token: 15_000, replace: 15_000 } as const;

/** @throws AppError wire_invalid */
export const decodeRequest = (body: Uint8Array): Request =>
  decodeJson(requestSchema, body, "a request of a peer", MAX_BODY_BYTES);

/** @throws AppError wire_invalid, and the errors of `Discovery.request` */
export async function send<R extends Request>(
  discovery: Pick<Discovery, "request">,
  address: string,
  request: R,
  signal: AbortSignal,
): Promise<Response<R["type"]>> {
  const options = { timeoutMs: TIMEOUTS_MS[request.type], signal };
  const body = await discovery.request(address, encodeJson(request), options);
  const schema: z.ZodType = RESPONSES[request.type];
  return decodeJson(schema, body, "the response", MAX_BODY_BYTES) as Response<R["type"]>;
}
