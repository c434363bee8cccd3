/**
 * Makes an Idempotency-Key hold at all nodes behind one address. The node that runs a request keeps
 * its key, and a node that sees a key for the first time asks the members that are up. For
 * a request that must not run twice in any case, it asks all members.
 */
import { z } from "zod";
import { AppError, isAppError, type ErrorCode } from "../../../domain/index.ts";
import type { IdempotencyState, IdempotencyStore } from "../../../storage/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { wasNeverSent } from "../rpc/fail-fast.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";

const PROTOCOL = defineProtocol({
  id: "idempotency",
  subject: "a request for an idempotency key",
  methods: {
    find: {
      request: z.object({
        key: z.string().max(1_024),
        body_hash: z.string().max(64),
        address: z.string().max(1_024),
      }),
      response: z.looseObject({ found: z.boolean(), answer: z.unknown().optional() }),
    },
    outcome: {
      request: z.object({ key: z.string().max(1_024) }),
      response: z.looseObject({ found: z.boolean(), answer: z.unknown().optional() }),
    },
  },
});

/** Leaves room in a frame between members. */
const MAX_ANSWER_BYTES = 4 * 1024 ** 2;

const REFUSALS: readonly ErrorCode[] = [
  "idempotency_mismatch",
  "idempotency_in_progress",
  "idempotency_answer_dropped",
];

export function shareIdempotencyKeys(
  store: IdempotencyStore,
  deps: NodeDeps<"transport" | "members">,
): IdempotencyStore {
  const { members } = deps;
  const rpc = createRpcClient(deps, PROTOCOL);
  const toResponse = (known: IdempotencyState) => {
    if (known.state === "new") return { found: false };
    if (Buffer.byteLength(JSON.stringify(known.answer)) <= MAX_ANSWER_BYTES)
      return { found: true, answer: known.answer };
    const what = `node ${members.self} has carried out this request, and its response is too large to be passed on`;
    throw new AppError("idempotency_answer_dropped", what);
  };
  serveRpc(deps.transport, PROTOCOL, {
    find: async ({ key, body_hash, address }) =>
      toResponse(await store.find(key, body_hash, address)),
    outcome: async ({ key }) => toResponse(await store.findOutcome(key)),
  });
  /** A daemon that has ended counts as up for some seconds, but its connection closes at once. */
  const listReachable = (): string[] => {
    const connected = new Set<string | undefined>(deps.transport.connections());
    return members.others().filter((id) => connected.has(members.findPeer(id)));
  };
  return {
    ...store,
    async findOutcome(key) {
      const own = await store.findOutcome(key);
      if (own.state !== "new") return own;
      const asking = members.others().map((id) => rpc.call(id, "outcome", { key }));
      const failures: unknown[] = [];
      for (const result of await Promise.allSettled(asking)) {
        if (result.status === "rejected") failures.push(result.reason);
        else if (result.value.found) return { state: "replay", answer: result.value.answer };
      }
      if (failures.length === 0) return own;
      const mayPass = (error: unknown) =>
        isAppError(error, "idempotency_in_progress") || isAppError(error, "peer_unreachable");
      const [cause] = failures;
      if (isAppError(cause) && failures.every(mayPass)) throw cause;
      // A member that fails otherwise, such as one that lacks this method, cannot tell either.
      throw new AppError("idempotency_outcome_unknown", undefined, { cause });
    },
    async begin(key, body_hash, address) {
      // The key is taken here first, so of two simultaneous requests at most one runs.
      const own = await store.begin(key, body_hash, address);
      if (own.state !== "new" || address === undefined) return own;
      const request = { key, body_hash, address };
      const others = listReachable();
      const results = await Promise.allSettled(others.map((id) => rpc.call(id, "find", request)));
      const [replay] = results.flatMap((result) =>
        result.status === "fulfilled" && result.value.found ? [result.value] : [],
      );
      const failures = results.flatMap((result) =>
        result.status === "rejected" && !wasNeverSent(result.reason)
          ? [result.reason as unknown]
          : [],
      );
      const refusal = failures.find((error) => REFUSALS.some((code) => isAppError(error, code)));
      if (replay === undefined && failures.length === 0) return own;
      store.abandon(key);
      if (replay !== undefined) return { state: "replay", answer: replay.answer };
      // A member that is up and does not respond may be running the request.
      throw refusal ?? failures[0];
    },
  };
}
