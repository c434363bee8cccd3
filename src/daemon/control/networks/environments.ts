/** Pauses, resumes and forks all sandboxes of connected networks. */
import { z } from "zod";
import {
  AppError,
  type ForkedSandbox,
  type NetworkMember,
  type NetworkRecord,
  type SandboxService,
  errorText,
  isErrorCode,
  toErrorCode,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { NetworkMembers, describeMember } from "./network-members.ts";

/** A hold ends after this time if the node that forks has died. */
const HOLD_MS = 30_000;

const operationSchema = z.object({
  operation: z.enum(["pause", "resume", "fork", "delete"]),
  sandbox_id: z.string().max(256),
  created_at: z.string().max(64),
  count: z.number().int().min(1).max(100).optional(),
});
type MemberOperation = z.infer<typeof operationSchema>;

/** A protocol of its own: a stream serves only so many requests at once, and these take long. */
export const environmentProtocol = defineProtocol({
  id: "environment",
  subject: "a request for a member of a network",
  methods: {
    run: {
      request: operationSchema,
      response: z.looseObject({
        copies: z.array(
          z.object({ sandbox_id: z.string(), created_at: z.string(), node_id: z.string() }),
        ),
        error: z.object({ code: z.string(), detail: z.string() }).optional(),
      }),
      timeoutMs: 10 * 60_000,
    },
  },
});

export interface EnvironmentDeps extends NodeDeps<"clock" | "random" | "members" | "transport"> {
  readonly sandboxService: Pick<SandboxService, "get" | "pause" | "resume" | "fork" | "delete">;
  readonly networkMembers: Pick<NetworkMembers, "rpc">;
}

type Located = Pick<NetworkMember, "sandbox_id" | "created_at" | "node_id" | "name">;

const listMembers = (networks: readonly NetworkRecord[]): NetworkMember[] => [
  ...new Map(
    networks.flatMap(({ members }) => members.map((one) => [one.sandbox_id, one] as const)),
  ).values(),
];

async function runHere(
  { sandboxService: sandboxes }: EnvironmentDeps,
  { operation, sandbox_id: id, created_at, count }: MemberOperation,
): Promise<readonly ForkedSandbox[]> {
  const { status, ...info } = sandboxes.get(id, { all: true });
  if (info.created_at !== created_at || status === "DELETED") return [];
  const context = { requestId: id, actor: "network" };
  if (operation === "delete") await sandboxes.delete(id, context);
  if (operation === "pause" && status === "RUNNING") await sandboxes.pause(id, {}, context);
  if (operation === "resume" && status === "PAUSED") await sandboxes.resume(id, {}, context);
  return operation === "fork" && status !== "STOPPED" ? sandboxes.fork(id, { count }, context) : [];
}

export class Environments {
  readonly #deps: EnvironmentDeps;
  readonly #rpc;

  constructor(deps: EnvironmentDeps) {
    this.#deps = deps;
    const run = async (request: MemberOperation) => {
      const results = await runHere(deps, request).catch((error: unknown): ForkedSandbox[] => [
        { error: { code: toErrorCode(error), detail: errorText(error) } },
      ]);
      return {
        copies: results.flatMap(({ sandbox }) => (sandbox ? describeMember(sandbox) : [])),
        error: results.find(({ error }) => error)?.error,
      };
    };
    serveRpc(deps.transport, environmentProtocol, { run });
    this.#rpc = createRpcClient(deps, environmentProtocol, { run });
  }

  /** Members get no response from those that are paused a moment earlier, and send again later. */
  async change(operation: "pause" | "resume", networks: readonly NetworkRecord[]): Promise<void> {
    const { error } = await this.#runAll(operation, listMembers(networks));
    if (error !== undefined) throw error;
  }

  /**
   * No packet is delivered from before the first snapshot until after the last. So no copy has
   * received what the sender's copy has not sent, and TCP repeats what was dropped.
   * @param connect gets the copies of each member; they are deleted if it fails
   */
  async fork<T>(
    networks: readonly NetworkRecord[],
    count: number,
    connect: (copies: ReadonlyMap<string, Located[]>) => Promise<T>,
  ): Promise<T> {
    const members = listMembers(networks);
    const release = await this.#hold(networks, new Set(members.map(({ node_id }) => node_id)));
    const { copies, error } = await this.#runAll("fork", members, count);
    try {
      const wasHeld = await release();
      if (error !== undefined) throw error;
      if (!wasHeld)
        throw new AppError(
          "peer_unreachable",
          "a node was restarted or cut off during the fork: try again",
        );
      return await connect(copies);
    } catch (cause) {
      await this.#runAll("delete", [...copies.values()].flat());
      throw cause;
    }
  }

  /** @returns the function that ends the hold, and says whether it had no gap */
  async #hold(networks: readonly NetworkRecord[], nodeIds: ReadonlySet<string>) {
    const { clock, random, networkMembers } = this.#deps;
    const request = {
      hold_id: random.uuid(),
      network_ids: networks.map(({ network_id }) => network_id),
    };
    const send = (ms: number) =>
      Promise.all(
        [...nodeIds].map((id) => networkMembers.rpc.call(id, "hold", { ...request, ms })),
      );
    const renew = (ms: number) =>
      send(ms).then(
        (all) => all.every(({ was_held }) => was_held),
        () => false,
      );
    await send(HOLD_MS).catch(async (error: unknown) => {
      await renew(0);
      throw error;
    });
    const ended = new AbortController();
    const keep = async (): Promise<boolean> => {
      for (let isWhole = true; ; isWhole = (await renew(HOLD_MS)) && isWhole) {
        await clock.sleep(HOLD_MS / 6, { signal: ended.signal }).catch(() => undefined);
        if (ended.signal.aborted) return (await renew(0)) && isWhole;
      }
    };
    const kept = keep();
    return () => {
      ended.abort();
      return kept;
    };
  }

  /** Waits for all, also after an error. */
  async #runAll(
    operation: MemberOperation["operation"],
    members: readonly Located[],
    count?: number,
  ) {
    const copies = new Map<string, Located[]>();
    const errors = await Promise.all(
      members.map(async ({ node_id, sandbox_id, created_at, name = sandbox_id }) => {
        const { copies: own, error } = await this.#rpc
          .call(node_id, "run", { operation, sandbox_id, created_at, count })
          .catch((cause: unknown) => ({
            copies: [],
            error: { code: toErrorCode(cause), detail: errorText(cause) },
          }));
        copies.set(sandbox_id, own);
        return (
          error &&
          new AppError(
            isErrorCode(error.code) ? error.code : "internal",
            `${name}: ${error.detail}`,
          )
        );
      }),
    );
    return { copies, error: errors.find((one) => one !== undefined) };
  }
}
