/**
 * Two voters keep a copy of the facts that wait for their batch. If their node dies before the
 * batch, these voters put the facts into their catalogs, from which all members fetch them.
 * So the inventory of a dead node has each name and each share of a quota, although the other
 * members have got no message for them. Each node has its own pair of voters, without the arbiter,
 * so that the voters share the work.
 */
import { z } from "zod";
import { AppError, LIMITS, candidateOrder } from "../../../domain/index.ts";
import type { Replication } from "../../../gossip/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import type { ListArbiters } from "./arbiters.ts";

/** With the node itself, three hosts have each fact. */
const KEEPERS = 2;
/** A batch that has not come within this time is taken for lost. */
const KEEP_MS = 2 * LIMITS.factBatchMs;

const depositSchema = z.object({
  id: z.string().min(1).max(512),
  /** Above the fact's last version, and below those of its batch. */
  version: z.number().int().positive(),
  /** Checked only if the fact is needed. Absent for a tombstone. */
  value: z.unknown().optional(),
  /** The id and name of the fact's sandbox, unless it is deleted. */
  keys: z.array(z.string().max(1_024)).max(8),
});
export type Deposit = z.infer<typeof depositSchema>;

const PROTOCOL = defineProtocol({
  id: "deposits",
  subject: "a deposit of facts",
  methods: {
    keep: {
      request: z.object({ facts: z.array(depositSchema) }),
      response: z.object({}),
      timeoutMs: LIMITS.factBatchMs,
    },
    /** Returns the deposits of a node. */
    list: {
      request: z.object({ node_id: z.string().max(256) }),
      response: z.object({ facts: z.array(depositSchema) }),
      timeoutMs: LIMITS.factBatchMs,
    },
  },
});

export interface FactDepositDeps extends NodeDeps<
  "clock" | "queues" | "transport" | "members" | "liveness"
> {
  readonly listArbiters: ListArbiters;
  readonly adopt: Replication["adopt"];
}

export class FactDeposits {
  readonly #deps: FactDepositDeps;
  readonly #client: RpcClient<typeof PROTOCOL.methods>;
  readonly #queue: WorkQueue;
  /** By node, oldest first. */
  readonly #kept = new Map<string, { readonly atMs: number; readonly facts: Deposit[] }[]>();
  readonly #listeners = new Set<(keys: readonly string[], nodeId: string) => void>();

  constructor(deps: FactDepositDeps) {
    const { clock, queues, transport, members } = (this.#deps = deps);
    this.#client = createRpcClient(deps, PROTOCOL);
    this.#queue = queues.start({
      name: "fact-deposits",
      isDue: () => this.#kept.size > 0,
      run: async () => {
        const untilMs = clock.monotonic() - KEEP_MS;
        await Promise.all([...this.#kept.keys()].map((nodeId) => this.#adopt(nodeId, untilMs)));
        if (this.#kept.size > 0) this.#queue.addAfter(KEEP_MS / 4);
      },
      // A daemon that is killed closes its connections. After a failure, the next run tries again.
      watch: () => [
        transport.onConnection((peer, isConnected) => {
          if (!isConnected) this.#adopt(members.findNode(peer) ?? peer).catch(() => undefined);
        }),
      ],
    });
    serveRpc(transport, PROTOCOL, {
      keep: ({ facts }, peer) => {
        this.#keep(members.findNode(peer) ?? peer, facts);
        return {};
      },
      list: ({ node_id }) => ({
        facts: this.#kept.get(node_id)?.flatMap(({ facts }) => facts) ?? [],
      }),
    });
  }

  /** False if this node's facts must go to all members at once. */
  get isPossible(): boolean {
    return this.#listKeepers().length > 0;
  }

  /** @throws AppError peer_unreachable */
  async send(facts: readonly Deposit[]): Promise<void> {
    const keepers = this.#listKeepers();
    if (keepers.length === 0) throw new AppError("peer_unreachable", "too few voters are up");
    await Promise.all(keepers.map((to) => this.#client.call(to, "keep", { facts })));
  }

  /** Calls the listener with the ids and names in each deposit. */
  onDeposit(listener: (keys: readonly string[], nodeId: string) => void): void {
    this.#listeners.add(listener);
  }

  /** Brings the inventory of a member that has stopped responding up to date. Never rejects. */
  async collect(nodeId: string): Promise<void> {
    const { listArbiters, members, liveness, adopt } = this.#deps;
    // The deposits of a member that counts as dead have long reached all members.
    if (!liveness.isUp(nodeId)) return;
    const fetch = async (voter: string) =>
      adopt(nodeId, "refs", (await this.#client.call(voter, "list", { node_id: nodeId })).facts);
    const voters = listArbiters().filter((voter) => voter !== nodeId && voter !== members.self);
    await Promise.allSettled([this.#adopt(nodeId), ...voters.map(fetch)]);
  }

  /**
   * Puts a node's deposits into the catalog, unless their batches have come.
   * @param untilMs later deposits stay; monotonic
   */
  async #adopt(nodeId: string, untilMs = Infinity): Promise<void> {
    const kept = this.#kept.get(nodeId) ?? [];
    const due = new Set(kept.filter(({ atMs }) => atMs <= untilMs));
    if (due.size === 0) return;
    const facts = [...due].flatMap((deposit) => deposit.facts);
    await this.#deps.adopt(nodeId, "refs", facts);
    const left = (this.#kept.get(nodeId) ?? []).filter((deposit) => !due.has(deposit));
    if (left.length === 0) this.#kept.delete(nodeId);
    else this.#kept.set(nodeId, left);
  }

  stop = (): Promise<void> => this.#queue.stop();

  #keep(nodeId: string, facts: Deposit[]): void {
    if (this.#kept.size === 0) this.#queue.addAfter(KEEP_MS);
    this.#kept.getOrInsert(nodeId, []).push({ atMs: this.#deps.clock.monotonic(), facts });
    for (const { keys } of facts) for (const listener of this.#listeners) listener(keys, nodeId);
  }

  /** Empty if there are too few voters, or if a deposit would reach all members anyway. */
  #listKeepers(): string[] {
    const { listArbiters, members, liveness } = this.#deps;
    const able = listArbiters()
      .slice(1)
      .filter((nodeId) => nodeId !== members.self && !liveness.isLinkBroken(nodeId));
    if (able.length < KEEPERS || members.nodes().length <= KEEPERS + 1) return [];
    return candidateOrder(members.self, able).slice(0, KEEPERS);
  }
}
