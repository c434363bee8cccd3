/**
 * Manages runtime refs across the cluster. Each node keeps its own refs, so any node asks the nodes
 * concerned. Nodes without an answer are listed, and their refs count as in use.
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
import { decodeJson, encodeJson, type Members, type Transport } from "../../../gossip/index.ts";
import { askMember } from "../rpc/member-request.ts";
import type { Nodes } from "../records/nodes.ts";
import type { RuntimeRefs } from "./runtime-refs.ts";

const ASK_TIMEOUT_MS = 3_000;
/** Refs per answer. Keeps answers below the transport's frame limit. */
const MAX_REFS = 5_000;

const id = z.string().min(1).max(256);
const version = z.number().int().positive().optional();
export const questionSchema = z.discriminatedUnion("what", [
  z.looseObject({
    v: z.literal(1),
    what: z.literal("list"),
    snapshot_id: id.optional(),
    sandbox_id: id.optional(),
    after: z.number().int().nonnegative().optional(),
  }),
  z.looseObject({ v: z.literal(1), what: z.literal("acquire"), request: acquireRefSchema }),
  z.looseObject({
    v: z.literal(1),
    what: z.literal("release"),
    sandbox_id: id,
    reason: z.string().max(1_024),
  }),
  z.looseObject({ v: z.literal(1), what: z.literal("fence"), snapshot_id: id, version }),
  z.looseObject({ v: z.literal(1), what: z.literal("unfence"), snapshot_id: id, version }),
]);
type Question = z.infer<typeof questionSchema>;

export const answerSchema = z.looseObject({
  refs: z.array(runtimeRefSchema).default([]),
  count: z.number().int().nonnegative().default(0),
});
type Answer = z.infer<typeof answerSchema>;

export interface FoundRefs {
  readonly refs: readonly RuntimeRef[];
  /** Number of all refs. */
  readonly count: number;
  /** Nodes that did not answer, with the reason. They may have more refs. */
  readonly unanswered: readonly { readonly node_id: string; readonly reason: string }[];
}

export interface ClusterRefs {
  /** Finds ACTIVE refs on all nodes, ordered by node, then oldest first. */
  find(filter: { templateId?: string; sandboxId?: string }): Promise<FoundRefs>;
  /**
   * Acquires a ref on the node that the request names, or on this node. @throws AppError
   * node_not_found, and like `acquire` of runtime-refs.ts
   */
  acquire(request: AcquireRefRequest): Promise<RuntimeRef>;
  /** @throws AppError peer_unreachable when a node that may have a ref did not answer */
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

export interface ClusterRefDeps {
  readonly refs: RuntimeRefs;
  readonly transport: Transport;
  readonly members: Members;
  readonly nodes: Nodes;
  /** @throws AppError template_has_no_ready_replica */
  readonly assertReplica: (templateId: string) => void;
}

export function createClusterRefs(deps: ClusterRefDeps): ClusterRefs {
  const { refs, transport, members, nodes } = deps;

  const answer = async (question: Question): Promise<Partial<Answer>> => {
    switch (question.what) {
      case "list": {
        const found = refs.active({
          ...(question.snapshot_id === undefined ? {} : { templateId: question.snapshot_id }),
          ...(question.sandbox_id === undefined ? {} : { sandboxId: question.sandbox_id }),
        });
        const { after = 0 } = question;
        const rest = found.filter((ref) => ref.id > after);
        return { refs: rest.slice(0, MAX_REFS), count: found.length };
      }
      case "acquire": {
        deps.assertReplica(question.request.snapshot_id);
        return { refs: [await refs.acquire(question.request, "runtime")], count: 1 };
      }
      case "release":
        return { count: await refs.releaseBySandbox(question.sandbox_id, question.reason) };
      case "fence": {
        const held = await refs.fence(question.snapshot_id, question.version);
        return { refs: held.slice(0, MAX_REFS), count: held.length };
      }
      case "unfence":
        await refs.unfence(question.snapshot_id, question.version);
        return {};
    }
  };
  transport.handle("refs", async (_from, body) =>
    encodeJson({
      v: 1,
      ...(await answer(decodeJson(questionSchema, body, "a question about runtime refs"))),
    }),
  );

  const ask = async (nodeId: string, question: Question): Promise<Answer> => {
    if (nodeId === members.self) return answerSchema.parse(await answer(question));
    return askMember(deps, nodeId, {
      protocol: "refs",
      question,
      answer: answerSchema,
      timeoutMs: ASK_TIMEOUT_MS,
    });
  };
  /** Asks again until the node has listed all its refs. */
  const askWhole = async (nodeId: string, question: Question & { what: "list" }) => {
    const first = await ask(nodeId, question);
    const found = [...first.refs];
    for (let last = found.at(-1); last !== undefined && found.length < first.count;) {
      const after = last.id;
      const { refs: more } = await ask(nodeId, { ...question, after });
      // Earlier releases don't know `after`, and begin at their first ref again.
      found.push(...more.filter((ref) => ref.id > after));
      last = found.at(-1)?.id === after ? undefined : found.at(-1);
    }
    return { refs: found, count: first.count };
  };
  const askAll = async (nodeIds: readonly string[], question: Question) => {
    const asked = await Promise.allSettled(
      nodeIds.map((nodeId) =>
        question.what === "list" ? askWhole(nodeId, question) : ask(nodeId, question),
      ),
    );
    const answers: Answer[] = [];
    const unanswered: { node_id: string; reason: string }[] = [];
    asked.forEach((one, index) => {
      if (one.status === "fulfilled") answers.push(one.value);
      else unanswered.push({ node_id: nodeIds[index] ?? "", reason: errorText(one.reason) });
    });
    return { answers, unanswered };
  };
  const assertAll = (unanswered: readonly { node_id: string; reason: string }[], what: string) => {
    const [first] = unanswered;
    if (first === undefined) return;
    const names = unanswered.map(({ node_id }) => node_id).sort();
    throw new AppError("peer_unreachable", `${what}: no answer from ${names.join(", ")}`, {
      meta: { nodes: names },
      cause: new Error(first.reason),
    });
  };

  return {
    async find({ templateId, sandboxId }) {
      const question: Question = {
        v: 1,
        what: "list",
        ...(templateId === undefined ? {} : { snapshot_id: templateId }),
        ...(sandboxId === undefined ? {} : { sandbox_id: sandboxId }),
      };
      const { answers, unanswered } = await askAll(members.nodes(), question);
      return {
        refs: answers.flatMap((one) => one.refs),
        count: answers.reduce((sum, one) => sum + one.count, 0),
        unanswered,
      };
    },
    async acquire({ node_id: wanted, ...request }) {
      const nodeId = wanted ?? members.self;
      const known = nodes.all().find((node) => node.node_id === nodeId || node.node_ip === nodeId);
      if (known === undefined) {
        throw new AppError("node_not_found", `node ${JSON.stringify(nodeId)} not found`);
      }
      const { refs: made } = await ask(known.node_id, { v: 1, what: "acquire", request });
      const [ref] = made;
      if (ref === undefined)
        throw new AppError("wire_invalid", `${nodeId} did not create a runtime ref`);
      return ref;
    },
    async release(sandboxId, reason) {
      const own = await refs.releaseBySandbox(sandboxId, reason);
      if (own > 0) return own;
      const question: Question = { v: 1, what: "release", sandbox_id: sandboxId, reason };
      const { answers, unanswered } = await askAll(members.others(), question);
      const count = answers.reduce((sum, one) => sum + one.count, 0);
      // All refs of a sandbox are on one node.
      if (count === 0) assertAll(unanswered, `the refs of ${sandboxId} may not have been released`);
      return count;
    },
    async fence(templateId, nodeIds, version) {
      const question: Question = { v: 1, what: "fence", snapshot_id: templateId, version };
      const { answers, unanswered } = await askAll(nodeIds, question);
      assertAll(unanswered, `${templateId} could not be locked for deletion on all nodes`);
      return answers.flatMap((one) => one.refs);
    },
    async unfence(templateId, nodeIds, version) {
      await askAll(nodeIds, { v: 1, what: "unfence", snapshot_id: templateId, version });
    },
  };
}
