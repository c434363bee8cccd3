/** Serves this node's history to other members, and combines that of all members. */
import { z } from "zod";
import {
  HISTORY_RANGES,
  HISTORY_SPANS,
  combinePoints,
  errorText,
  historyPointSchema,
  mean,
  resourceUseSchema,
  stepStart,
  total,
  type History,
  type HistoryRange,
  type HistoryService,
  type Services,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { NODE_SUBJECT, projectSubject, sandboxSubject, type HistoryRecorder } from "./recorder.ts";
import type { SandboxSampler } from "./sandbox-sampler.ts";

const historyProtocol = defineProtocol({
  id: "history",
  subject: "a request for history",
  methods: {
    latest: { request: z.object({}), response: resourceUseSchema },
    points: {
      request: z.object({
        subject: z.string().regex(/^[^\t\n]{1,512}$/),
        range: z.enum(HISTORY_RANGES),
        until: z.number().int(),
      }),
      response: z.object({ points: z.array(historyPointSchema).max(1_000) }),
    },
  },
});

export interface HistoryServiceDeps extends NodeDeps<"clock" | "transport" | "members"> {
  readonly recorder: Pick<HistoryRecorder, "latest" | "read">;
  readonly sampler: Pick<SandboxSampler, "watch">;
  readonly nodes: Pick<Services["nodes"], "get">;
  readonly projects: Pick<Services["projects"], "get">;
  readonly sandboxes: Pick<Services["sandboxes"], "get">;
}

export function createHistoryService(deps: HistoryServiceDeps): HistoryService {
  const { transport, members, recorder, clock } = deps;
  const handlers: RpcHandlers<typeof historyProtocol.methods> = {
    latest: () => recorder.latest(),
    points: async ({ subject, range, until }) => ({
      points: await recorder.read(subject, range, until),
    }),
  };
  serveRpc(transport, historyProtocol, handlers);
  const client = createRpcClient(deps, historyProtocol, handlers);
  const allNodes = () => [members.self, ...members.others()].sort();

  const gather = async <T>(nodeIds: readonly string[], request: (nodeId: string) => Promise<T>) => {
    const unanswered: History["unanswered"] = [];
    const found = await Promise.all(
      nodeIds.map(async (nodeId) => {
        try {
          return [await request(nodeId)];
        } catch (error) {
          unanswered.push({ node_id: nodeId, reason: errorText(error) });
          return [];
        }
      }),
    );
    return { items: found.flat(), unanswered };
  };

  const read = async (
    nodeIds: readonly string[],
    subject: string,
    range: HistoryRange,
    combine: typeof total,
  ): Promise<History> => {
    const { spanS, stepS } = HISTORY_SPANS[range];
    const until = stepStart(clock.now() / 1_000, stepS);
    const { items, unanswered } = await gather(nodeIds, (nodeId) =>
      client.call(nodeId, "points", { subject, range, until }),
    );
    const all = items.flatMap(({ points }) => points);
    const points = combinePoints(all, stepS, combine);
    return { since: until - spanS, until, step_s: stepS, points, unanswered };
  };

  return {
    latest: () =>
      gather(allNodes(), async (node_id) => ({
        node_id,
        ...(await client.call(node_id, "latest", {})),
      })),
    async read({ range, node, project }) {
      const nodeIds = node === undefined ? allNodes() : [deps.nodes.get(node).node_id];
      const subject =
        project === undefined ? NODE_SUBJECT : projectSubject(deps.projects.get(project).name);
      return read(nodeIds, subject, range, total);
    },
    async ofSandbox(idOrName, range) {
      const sandbox = deps.sandboxes.get(idOrName, { all: true });
      deps.sampler.watch(sandbox.sandbox_id);
      // In the step of a move, both nodes have a point.
      return read(allNodes(), sandboxSubject(sandbox), range, mean);
    },
  };
}
