/**
 * The audit trail of the cluster. Each node keeps its own rows, and any node searches them all. A
 * node's fact publishes the head of its trail periodically; the others note it, so that a truncated
 * or rewritten trail is detected.
 */
import { z } from "zod";
import {
  AppError,
  LIMITS,
  auditFilterSchema,
  auditHeadSchema,
  auditVerdictSchema,
  errorText,
  type AuditHead,
  type AuditPage,
  type AuditReport,
  type AuditRequest,
  type AuditService,
} from "../../../domain/index.ts";
import type { Audit } from "../../../storage/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { parseReadTo, readToText } from "../jobs/job-log.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { createWitness, type WitnessDeps } from "./audit-witness.ts";
import { mergeSlices } from "./audit-merge.ts";

const SEARCH_MS = 5_000;
/** A long trail takes some seconds. */
const VERIFY_MS = 120_000;
/** Rows per response of a node. Keeps responses below the transport's frame limit. */
const MAX_ROWS = LIMITS.auditPage;
const MAX_NOTED = 10_000;

const whole = z.number().int().nonnegative();
const rowSchema = z.looseObject({
  sequence: whole,
  at: z.string(),
  actor: z.string(),
  action: z.string(),
  subject: z.string(),
  result: z.string(),
  request_id: z.string(),
  details: z.record(z.string(), z.unknown()).optional(),
});

export const auditProtocol = defineProtocol({
  id: "audit",
  subject: "a question about the audit trail",
  omits: { responseVersion: true },
  methods: {
    search: {
      request: z.object({
        filter: auditFilterSchema,
        before: whole.optional(),
        after: whole.optional(),
        limit: whole.max(MAX_ROWS),
      }),
      response: z.looseObject({
        rows: z.array(rowSchema),
        reached: whole,
        reached_at: z.string(),
        more: z.boolean(),
        head: whole,
      }),
      timeoutMs: SEARCH_MS,
    },
    noted: {
      request: z.object({ node_id: z.string() }),
      response: z.looseObject({ noted: z.array(auditHeadSchema) }),
      timeoutMs: SEARCH_MS,
    },
    verify: {
      request: z.object({ noted: z.array(auditHeadSchema).max(MAX_NOTED) }),
      response: auditVerdictSchema,
      timeoutMs: VERIFY_MS,
    },
  },
});

export interface AuditTrail extends AuditService {
  readonly log: Audit;
  /** The end of this node's trail, which changes at most once a minute. */
  publishedHead(): Promise<AuditHead | undefined>;
  stop(): void;
}

export interface AuditTrailDeps extends WitnessDeps, NodeDeps<"clock" | "transport"> {
  readonly audit: Audit;
}

/** Most nodes have noted the same. */
const distinct = (heads: readonly AuditHead[]): AuditHead[] =>
  [...new Map(heads.map((head) => [`${head.sequence} ${head.hash}`, head])).values()]
    .sort((a, b) => b.sequence - a.sequence)
    .slice(0, MAX_NOTED);

export function createAuditTrail(deps: AuditTrailDeps): AuditTrail {
  const { audit, transport, members, clock } = deps;
  const witness = createWitness(deps);

  const handlers: RpcHandlers<typeof auditProtocol.methods> = {
    async search({ filter, ...range }) {
      const { rows, ...slice } = await audit.search(filter, range);
      return { ...slice, rows: rows.map(({ previous: _chain, ...row }) => row) };
    },
    noted: async ({ node_id }) => ({ noted: await witness.noted(node_id) }),
    verify: ({ noted }) => audit.verify(noted),
  };
  serveRpc(transport, auditProtocol, handlers);
  const client = createRpcClient(deps, auditProtocol, handlers);
  /** Returns the responses of the nodes, and the reasons of those that gave none. */
  const callAll = async <T>(nodes: readonly string[], askNode: (nodeId: string) => Promise<T>) => {
    const settled = await Promise.allSettled(nodes.map(askNode));
    const responses: T[] = [];
    const unanswered: { node_id: string; reason: string }[] = [];
    settled.forEach((result, at) => {
      if (result.status === "fulfilled") responses.push(result.value);
      else unanswered.push({ node_id: nodes[at] ?? "", reason: errorText(result.reason) });
    });
    return { responses, unanswered };
  };
  const selectNodes = (nodeId: string | undefined): readonly string[] => {
    const wanted = nodeId === "self" ? members.self : nodeId;
    if (wanted === undefined) return members.nodes();
    if (members.nodes().includes(wanted)) return [wanted];
    throw new AppError("node_not_found", `node ${JSON.stringify(wanted)} is not a member`);
  };

  const search = async (request: AuditRequest): Promise<AuditPage> => {
    const { node, limit = LIMITS.pageDefault, next_token, after, ...given } = request;
    const filter = auditFilterSchema.parse(given);
    const size = Math.min(Math.max(limit, 1), MAX_ROWS);
    const from = parseReadTo(after ?? next_token ?? "");
    const { responses, unanswered } = await callAll(selectNodes(node), async (nodeId) => {
      const at = from.get(nodeId);
      // A node that came later has no position yet, and begins with its next row.
      const range =
        after === undefined
          ? { ...(at === undefined ? {} : { before: at }), limit: size }
          : { after: at ?? Number.MAX_SAFE_INTEGER, limit: size };
      const slice = await client.call(nodeId, "search", { filter, ...range });
      return { nodeId, ...slice, rows: slice.rows.map((row) => ({ ...row, node_id: nodeId })) };
    });
    const { items, positions } = mergeSlices(responses, size, after !== undefined);
    if (after !== undefined) {
      return { items, read_to: readToText(new Map([...from, ...positions])), unanswered };
    }
    const isMore = responses.some(({ nodeId }) => (positions.get(nodeId) ?? 0) > 1);
    return {
      items,
      ...(isMore ? { next_token: readToText(positions) } : {}),
      read_to: readToText(new Map(responses.map(({ nodeId, head }) => [nodeId, head]))),
      unanswered,
    };
  };

  const verify = async (nodeId?: string): Promise<AuditReport> => {
    const checked = await callAll(selectNodes(nodeId), async (node_id) => {
      const others = members.nodes().filter((other) => other !== node_id);
      const { responses } = await callAll(others, (other) =>
        client.call(other, "noted", { node_id }),
      );
      const noted = distinct(responses.flatMap((response) => response.noted));
      const verdict = await client.call(node_id, "verify", { noted });
      return { ...verdict, node_id, witnessed: noted.length };
    });
    const { responses: nodes, unanswered } = checked;
    return { intact: nodes.every((node) => node.intact), nodes, unanswered };
  };

  let published: AuditHead | undefined;
  let publishedAt = -Infinity;
  return {
    log: audit,
    search,
    verify,
    async publishedHead() {
      if (clock.monotonic() - publishedAt < LIMITS.auditHeadPublishMs) return published;
      published = await audit.head();
      // A trail that has just begun is published soon.
      if (published !== undefined) publishedAt = clock.monotonic();
      return published;
    },
    stop: () => witness.stop(),
  };
}
