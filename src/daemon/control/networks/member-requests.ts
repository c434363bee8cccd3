/** Finds the members of a network, and pauses, resumes, forks or deletes each on its node. */
import { z } from "zod";
import {
  AppError,
  type ForkedSandbox,
  KeyedLock,
  type SandboxInfo,
  type SandboxService,
  allEnded,
  errorText,
  isAppError,
  isErrorCode,
  toErrorCode,
  toSandboxInfo,
  type SandboxSummary,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { listCopyIds } from "./fork-records.ts";
import { describeMember } from "./network-members.ts";
import type { Failure, Target } from "./pending-operations.ts";

/** A member may move again while it is followed. */
const MAX_HOPS = 3;
const MAX_UNDONE = 1_000;
const TIMEOUT_MS = 10 * 60_000;

const id = z.string().max(256);
const count = z.number().int().min(1).max(100);

const runSchema = z.object({
  operation: z.enum(["pause", "resume", "fork", "delete"]),
  sandbox_id: id,
  created_at: z.string().max(64),
  count: count.optional(),
  operation_id: id.optional(),
  /** The id of the operation that this request undoes. */
  undoes: id.optional(),
  actor: z.string().optional(),
});
type RunRequest = z.infer<typeof runSchema>;
export type MemberOrder = Omit<RunRequest, "sandbox_id" | "created_at">;

const discardSchema = z.object({ sandbox_id: id, count, undoes: id });

/** A protocol of its own: a stream serves only so many requests at once, and these take long. */
export const environmentProtocol = defineProtocol({
  id: "environment",
  subject: "a request for a member of a network",
  methods: {
    run: {
      request: runSchema,
      response: z.looseObject({
        copies: z.array(
          z.object({ sandbox_id: z.string(), created_at: z.string(), node_id: z.string() }),
        ),
        error: z.object({ code: z.string(), detail: z.string() }).optional(),
      }),
      timeoutMs: TIMEOUT_MS,
    },
    discard: { request: discardSchema, response: z.looseObject({}), timeoutMs: TIMEOUT_MS },
  },
});

export interface MemberRequestDeps extends NodeDeps<
  "nodeId" | "members" | "transport" | "nodes" | "isUp"
> {
  readonly sandboxService: Pick<SandboxService, "get" | "pause" | "resume" | "fork" | "delete">;
  readonly sandboxes: Pick<Sandboxes, "gate" | "list">;
  readonly sandboxRpc: Pick<SandboxRpc, "list">;
  readonly inventory: Pick<Inventory, "findSandboxes" | "isStarted">;
  /** Like any request for a sandbox, this gives a durable sandbox of a lost node another one. */
  readonly findNode: (sandboxId: string) => Promise<string>;
  /** Finds a sandbox that `sandboxService` deletes although its node is down. */
  readonly findAbsent: (sandboxId: string) => SandboxSummary | undefined;
}

export const toAppError = (error: unknown): AppError =>
  isAppError(error) ? error : new AppError(toErrorCode(error), errorText(error));

const readError = ({ code, detail }: { code: string; detail: string }): AppError =>
  new AppError(isErrorCode(code) ? code : "internal", detail);

/** Waits for all, also after an error. */
export async function listFailures<T extends Target>(
  members: readonly T[],
  work: (member: T) => Promise<unknown>,
): Promise<Failure[]> {
  const results = members.map((member) =>
    work(member).then(
      () => [],
      (error: unknown) => [{ member, error: toAppError(error) }],
    ),
  );
  return (await Promise.all(results)).flat();
}

export class MemberRequests {
  readonly #deps: MemberRequestDeps;
  readonly #rpc;
  /** By sandbox. An undoing waits for the request that it undoes, whose sender may have died. */
  readonly #lock = new KeyedLock();
  /** The latest operations that were undone here, whose requests may still arrive. */
  readonly #undone = new Set<string>();

  constructor(deps: MemberRequestDeps) {
    this.#deps = deps;
    const handlers = {
      run: async (request: RunRequest) => {
        const results = await this.#inTurn(request, () => this.#runHere(request)).catch(
          (error: unknown): ForkedSandbox[] => [
            { error: { code: toErrorCode(error), detail: errorText(error) } },
          ],
        );
        return {
          copies: results.flatMap(({ sandbox }) => (sandbox ? describeMember(sandbox) : [])),
          error: results.find(({ error }) => error)?.error,
        };
      },
      discard: async (request: z.infer<typeof discardSchema>) => {
        await this.#inTurn(request, () => this.#discardHere(request));
        return {};
      },
    };
    serveRpc(deps.transport, environmentProtocol, handlers);
    this.#rpc = createRpcClient(deps, environmentProtocol, handlers);
  }

  /** Asks the members' nodes. A member that is gone is in neither list. */
  async inspect(
    members: readonly Target[],
    project: string | undefined,
    { isDeletion = false } = {},
  ) {
    const { sandboxRpc, members: cluster } = this.#deps;
    const lists = new Map<string, Promise<readonly SandboxInfo[]>>();
    const list = async (node: string) =>
      cluster.nodes().includes(node) ? (await sandboxRpc.list({ node, project })).items : [];
    const found: SandboxInfo[] = [];
    const failures = await listFailures(members, async (member) => {
      const { sandbox_id, created_at } = member;
      const absent = isDeletion ? this.#findAbsent(member) : undefined;
      if (absent !== undefined) return void found.push(toSandboxInfo(absent));
      const findIn = async (items: Promise<readonly SandboxInfo[]>) =>
        (await items).find(
          (sandbox) => sandbox.sandbox_id === sandbox_id && sandbox.created_at === created_at,
        );
      const first = lists.get(member.node_id) ?? list(member.node_id);
      lists.set(member.node_id, first);
      let info = await findIn(first);
      for (let hop = 0, last = ""; info === undefined || info.unreachable === true; hop++) {
        const nodeId = await this.#findNode(sandbox_id);
        if (nodeId === undefined || (nodeId === last && info === undefined)) return;
        if (hop === MAX_HOPS) throw new AppError("peer_unreachable", `${nodeId} does not respond`);
        info = await findIn(list((last = nodeId)));
      }
      found.push(info);
    });
    return { found, failures };
  }

  /** Follows a member that has moved, or has lost its node. One that is gone is no error. */
  async change(member: Target, order: MemberOrder): Promise<void> {
    if (order.operation === "delete" && this.#findAbsent(member) !== undefined) {
      const context = { requestId: member.sandbox_id, actor: order.actor ?? "network" };
      return this.#deps.sandboxService.delete(member.sandbox_id, context);
    }
    for (let hop = 0, { node_id } = member; ; hop++) {
      const { error } = await this.run({ ...member, node_id }, order);
      if (error === undefined) return;
      const isMissing = error.code === "sandbox_not_found";
      if ((!isMissing && error.code !== "peer_unreachable") || hop === MAX_HOPS) throw error;
      const next = await this.#findNode(member.sandbox_id);
      if (next === undefined || (isMissing && next === node_id)) return;
      if (next === node_id) throw error;
      node_id = next;
    }
  }

  /** Sends the request only to the member's known node. Never rejects. */
  async run({ node_id, sandbox_id, created_at }: Target, order: MemberOrder) {
    try {
      const { copies, error } = await this.#whileUp(node_id, (signal) =>
        this.#rpc.call(node_id, "run", { ...order, sandbox_id, created_at }, { signal }),
      );
      return { copies, error: error && readError(error) };
    } catch (error) {
      return { copies: [], error: toAppError(error) };
    }
  }

  /** Deletes the copies that a fork has made of the member, or is still making. */
  async discard({ node_id, sandbox_id }: Target, undoes: string, count: number): Promise<void> {
    const { nodes, nodeId } = this.#deps;
    // A node that was removed has no copies any more.
    if (node_id !== nodeId && nodes.get(node_id) === undefined) return;
    await this.#whileUp(node_id, (signal) =>
      this.#rpc.call(node_id, "discard", { sandbox_id, count, undoes }, { signal }),
    );
  }

  #findAbsent({ sandbox_id, created_at }: Target): SandboxSummary | undefined {
    const absent = this.#deps.findAbsent(sandbox_id);
    return absent?.created_at === created_at ? absent : undefined;
  }

  #findNode = (sandboxId: string): Promise<string | undefined> =>
    this.#deps.findNode(sandboxId).catch((error: unknown) => {
      if (isAppError(error, "sandbox_not_found")) return undefined;
      throw error;
    });

  /** A node that hangs or is cut off would otherwise take the request's whole time limit. */
  async #whileUp<T>(nodeId: string, call: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { nodes, isUp } = this.#deps;
    const lost = new AbortController();
    const check = () => {
      if (nodeId !== nodes.self && !(nodes.isMember(nodeId) && isUp(nodeId)))
        lost.abort(new AppError("peer_unreachable", `${nodeId} does not respond`));
    };
    const unsubscribe = nodes.onChange(check);
    try {
      check();
      lost.signal.throwIfAborted();
      return await call(lost.signal);
    } catch (error) {
      lost.signal.throwIfAborted();
      throw error;
    } finally {
      unsubscribe();
    }
  }

  async #inTurn<T>(
    {
      sandbox_id,
      operation_id,
      undoes,
    }: Pick<RunRequest, "sandbox_id" | "operation_id" | "undoes">,
    work: () => Promise<T>,
  ): Promise<T> {
    const { sandboxes, nodeId } = this.#deps;
    // Until then, a sandbox that this node has would seem to be gone.
    if (!this.#deps.inventory.isStarted)
      throw new AppError("peer_unreachable", `${nodeId} is starting`);
    if (undoes !== undefined) this.#undone.add(undoes);
    const [oldest = ""] = this.#undone;
    if (this.#undone.size > MAX_UNDONE) this.#undone.delete(oldest);
    return this.#lock.run(sandbox_id, async () => {
      (await sandboxes.gate.enter(sandbox_id))();
      if (operation_id !== undefined && this.#undone.has(operation_id))
        throw new AppError("wrong_status", "another node has undone the operation");
      return work();
    });
  }

  async #runHere(request: RunRequest): Promise<readonly ForkedSandbox[]> {
    const { operation, sandbox_id, created_at, operation_id, count = 1, actor } = request;
    const { sandboxService: sandboxes, nodeId: node_id } = this.#deps;
    const { status, ...info } = sandboxes.get(sandbox_id, { all: true });
    if (info.created_at !== created_at || status === "DELETED") return [];
    const context = { requestId: sandbox_id, actor: actor ?? "network" };
    if (operation === "delete") await sandboxes.delete(sandbox_id, context);
    if (operation === "resume" && status === "PAUSED")
      await sandboxes.resume(sandbox_id, {}, context);
    // A paused member may still lack its copy on another node, or be due to resume by itself.
    if (operation === "pause" && status !== "STOPPED")
      await sandboxes.pause(sandbox_id, {}, context).catch((error: unknown) => {
        const isRunning = sandboxes.get(sandbox_id, { all: true }).status === "RUNNING";
        if (isRunning || !isAppError(error, "wrong_status")) throw error;
      });
    if (operation !== "fork" || status === "STOPPED") return [];
    const ids =
      operation_id === undefined
        ? undefined
        : listCopyIds(operation_id, { sandbox_id, node_id }, count);
    return sandboxes.fork(sandbox_id, { count, ids, keepsPeers: true }, context);
  }

  async #discardHere({ sandbox_id, count, undoes }: z.infer<typeof discardSchema>): Promise<void> {
    const { sandboxes, inventory, nodeId: node_id } = this.#deps;
    const remove = async (copyId: string) => {
      // A drain may have moved the copy.
      const [copy] = [...sandboxes.list([copyId]), ...inventory.findSandboxes(copyId)];
      if (copy !== undefined) await this.change(copy, { operation: "delete" });
    };
    await allEnded(listCopyIds(undoes, { sandbox_id, node_id }, count).map(remove));
  }
}
