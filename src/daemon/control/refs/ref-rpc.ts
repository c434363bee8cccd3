/**
 * Manages runtime refs across the cluster. Each node keeps its own refs, so any node queries the
 * nodes concerned. Nodes without a response are listed, and their refs count as in use.
 */
import { z } from "zod";
import {
  AppError,
  acquireRefSchema,
  errorText,
  runtimeRefSchema,
  type AcquireRefRequest,
  type RuntimeRef,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { RuntimeRefs } from "./runtime-refs.ts";

/** Refs per response. Keeps responses below the transport's frame limit. */
const MAX_REFS = 5_000;

const id = z.string().min(1).max(256);
const version = z.number().int().positive().optional();
/** All methods respond with some of these fields. */
const response = z.looseObject({
  refs: z.array(runtimeRefSchema).default([]),
  count: z.number().int().nonnegative().default(0),
});
type RefResponse = z.infer<typeof response>;

export const refProtocol = defineProtocol({
  id: "refs",
  subject: "a question about runtime refs",
  methods: {
    list: {
      request: z.object({
        snapshot_id: id.optional(),
        sandbox_id: id.optional(),
        after: z.number().int().nonnegative().optional(),
        limit: z.number().int().positive().max(MAX_REFS).optional(),
      }),
      response,
    },
    acquire: { request: z.object({ request: acquireRefSchema }), response },
    release: { request: z.object({ sandbox_id: id, reason: z.string().max(1_024) }), response },
    fence: { request: z.object({ snapshot_id: id, version }), response },
    unfence: { request: z.object({ snapshot_id: id, version }), response },
  },
});

export interface FoundRefs {
  readonly refs: readonly RuntimeRef[];
  /** Number of all refs. */
  readonly count: number;
  /** Nodes that did not respond, with the reason. They may have more refs. */
  readonly unanswered: readonly { readonly node_id: string; readonly reason: string }[];
}

export interface ClusterRefs {
  /**
   * Finds ACTIVE refs on all nodes, ordered by node, then oldest first.
   * @param limit at most this many are listed, but all are counted
   */
  find(filter: { templateId?: string; sandboxId?: string }, limit?: number): Promise<FoundRefs>;
  /**
   * Acquires a ref on the node that the request names, or on this node. @throws AppError
   * node_not_found, and like `acquire` of runtime-refs.ts
   */
  acquire(request: AcquireRefRequest): Promise<RuntimeRef>;
  /** @throws AppError peer_unreachable when a node that may have a ref did not respond */
  release(sandboxId: string, reason: string): Promise<number>;
  /**
   * Stops all given nodes from giving refs to the snapshot, and returns the existing refs.
   * @param version version of the record with status DELETING
   * @throws AppError peer_unreachable
   */
  fence(
    templateId: string,
    nodes: readonly string[],
    version?: number,
  ): Promise<readonly RuntimeRef[]>;
  /**
   * Lifts the fence on all reachable nodes. The others lift it when they see the record's next
   * version.
   */
  unfence(templateId: string, nodes: readonly string[], version?: number): Promise<void>;
}

export interface ClusterRefDeps extends NodeDeps<
  "transport" | "members" | "nodes" | "catalog" | "isUp"
> {
  readonly refs: RuntimeRefs;
  /** @throws AppError template_has_no_ready_replica */
  readonly assertReplica: (templateId: string) => void;
}

export function createClusterRefs(deps: ClusterRefDeps): ClusterRefs {
  const { refs, transport, members, nodes } = deps;

  const handlers: RpcHandlers<typeof refProtocol.methods> = {
    list({ snapshot_id, sandbox_id, after = 0, limit = MAX_REFS }) {
      const found = refs.active({
        ...(snapshot_id === undefined ? {} : { templateId: snapshot_id }),
        ...(sandbox_id === undefined ? {} : { sandboxId: sandbox_id }),
      });
      const rest = found.filter((ref) => ref.id > after);
      return { refs: rest.slice(0, limit), count: found.length };
    },
    async acquire({ request }) {
      deps.assertReplica(request.snapshot_id);
      return { refs: [await refs.acquire(request, "runtime")], count: 1 };
    },
    release: async ({ sandbox_id, reason }) => ({
      count: await refs.releaseBySandbox(sandbox_id, reason),
    }),
    async fence(request) {
      const held = await refs.fence(request.snapshot_id, request.version);
      return { refs: held.slice(0, MAX_REFS), count: held.length };
    },
    async unfence(request) {
      await refs.unfence(request.snapshot_id, request.version);
      return {};
    },
  };
  serveRpc(transport, refProtocol, handlers);
  const client = createRpcClient(deps, refProtocol, handlers);

  /** Repeats the request until the node has listed all its refs. */
  const listAll = async (nodeId: string, filter: { snapshot_id?: string; sandbox_id?: string }) => {
    const first = await client.call(nodeId, "list", filter);
    const found = [...first.refs];
    for (let last = found.at(-1); last !== undefined && found.length < first.count;) {
      const { refs: more } = await client.call(nodeId, "list", { ...filter, after: last.id });
      found.push(...more);
      last = more.at(-1);
    }
    return { refs: found, count: first.count };
  };
  const callAll = async (
    nodeIds: readonly string[],
    call: (nodeId: string) => Promise<RefResponse>,
  ) => {
    const settled = await Promise.allSettled(nodeIds.map(call));
    const responses: RefResponse[] = [];
    const unanswered: { node_id: string; reason: string }[] = [];
    settled.forEach((result, index) => {
      if (result.status === "fulfilled") responses.push(result.value);
      else unanswered.push({ node_id: nodeIds[index] ?? "", reason: errorText(result.reason) });
    });
    return { responses, unanswered };
  };
  const assertAll = (unanswered: readonly { node_id: string; reason: string }[], what: string) => {
    const [first] = unanswered;
    if (first === undefined) return;
    const names = unanswered.map(({ node_id }) => node_id).sort();
    throw new AppError("peer_unreachable", `${what}: no response from ${names.join(", ")}`, {
      meta: { nodes: names },
      cause: new Error(first.reason),
    });
  };
  /** A dead node has the refs of its facts, which name only the first sandboxes of a template. */
  const mayHaveRef = (nodeId: string, sandboxId: string): boolean =>
    deps.isUp(nodeId) ||
    [...deps.catalog.list("refs", { owner: nodeId })].some(
      ({ value }) =>
        value !== undefined &&
        (value.count > value.sandboxes.length || value.sandboxes.includes(sandboxId)),
    );

  return {
    async find({ templateId, sandboxId }, limit) {
      const filter = { snapshot_id: templateId, sandbox_id: sandboxId };
      const { responses, unanswered } = await callAll(members.nodes(), (nodeId) =>
        limit === undefined
          ? listAll(nodeId, filter)
          : client.call(nodeId, "list", { ...filter, limit }),
      );
      return {
        refs: responses.flatMap((response) => response.refs).slice(0, limit),
        count: responses.reduce((sum, response) => sum + response.count, 0),
        unanswered,
      };
    },
    async acquire({ node_id: wanted, ...request }) {
      const nodeId = wanted ?? members.self;
      const known = nodes.all().find((node) => node.node_id === nodeId || node.node_ip === nodeId);
      if (known === undefined) {
        throw new AppError("node_not_found", `node ${JSON.stringify(nodeId)} not found`);
      }
      const { refs: made } = await client.call(known.node_id, "acquire", { request });
      const [ref] = made;
      if (ref === undefined)
        throw new AppError("wire_invalid", `${nodeId} did not create a runtime ref`);
      return ref;
    },
    async release(sandboxId, reason) {
      const own = await refs.releaseBySandbox(sandboxId, reason);
      if (own > 0) return own;
      const { responses, unanswered } = await callAll(members.others(), (nodeId) =>
        client.call(nodeId, "release", { sandbox_id: sandboxId, reason }),
      );
      const count = responses.reduce((sum, response) => sum + response.count, 0);
      // All refs of a sandbox are on one node.
      if (count > 0) return count;
      const holders = unanswered.filter(({ node_id }) => mayHaveRef(node_id, sandboxId));
      assertAll(holders, `the refs of ${sandboxId} may not have been released`);
      return 0;
    },
    async fence(templateId, nodeIds, version) {
      const { responses, unanswered } = await callAll(nodeIds, (nodeId) =>
        client.call(nodeId, "fence", { snapshot_id: templateId, version }),
      );
      assertAll(unanswered, `${templateId} could not be locked for deletion on all nodes`);
      return responses.flatMap((response) => response.refs);
    },
    async unfence(templateId, nodeIds, version) {
      await callAll(nodeIds, (nodeId) =>
        client.call(nodeId, "unfence", { snapshot_id: templateId, version }),
      );
    },
  };
}
