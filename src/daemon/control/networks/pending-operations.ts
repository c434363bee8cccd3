/**
 * Keeps each operation on a whole network in that network's record, from before its first step
 * until after its last. What a failure or a dead node has left is settled from there.
 */
import { z } from "zod";
import {
  AppError,
  KeyedLock,
  type NetworkRecord,
  isAppError,
  networkKey,
  withoutOperations,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

/** The wait for the operation of another node. */
const WAIT = { maxMs: 10 * 60_000, pollMs: 100 };

const targetSchema = z.object({
  sandbox_id: z.string(),
  created_at: z.string(),
  node_id: z.string(),
  name: z.string().optional(),
});
export type Target = z.infer<typeof targetSchema>;

const operationSchema = z.object({
  operation_id: z.string(),
  kind: z.enum(["pause", "resume", "fork", "delete"]),
  actor: z.string(),
  network_id: z.string(),
  /** The members that are left to settle. */
  members: z.array(targetSchema),
  /** `copies` has those whose ids do not follow from the operation's id. */
  fork: z
    .object({ count: z.number(), names: z.array(z.string()), copies: z.array(targetSchema) })
    .optional(),
  /** `waiting`: an attempt to settle it has failed. `done`: it has succeeded. */
  state: z.enum(["running", "waiting", "done"]),
  node_id: z.string(),
  /** Changes whenever a node takes the operation, so that its first node cannot commit it. */
  claim_id: z.string(),
});
export type Operation = z.infer<typeof operationSchema>;
export type OperationPlan = Pick<Operation, "kind" | "actor" | "members" | "fork">;

export interface Failure {
  readonly member?: Target;
  readonly error: AppError;
}

export interface Settlement {
  readonly failures: readonly Failure[];
  /** Present if a later attempt may help. */
  readonly rest?: Operation | undefined;
}

/** An operation that has begun. Its work ends with one of the two calls. */
export interface Attempt {
  readonly operation: Operation;
  /**
   * @returns false if another node has taken the operation
   * @throws AppError no_quorum, catalog_degraded: it is then committed or settled later
   */
  commit(): Promise<boolean>;
  /** @returns undefined if another node has taken the operation, and settles it */
  settle(): Promise<Settlement | undefined>;
}

export type PendingDeps = NodeDeps<
  "nodeId" | "clock" | "random" | "log" | "catalog" | "records" | "queues" | "nodes" | "isUp"
>;

export const listOperations = (network: NetworkRecord | undefined): Operation[] =>
  z.array(operationSchema).safeParse(network?.["operations"] ?? []).data ?? [];

const changesStatus = ({ kind }: OperationPlan): boolean => kind === "pause" || kind === "resume";

export class PendingOperations {
  readonly #deps: PendingDeps;
  readonly #settle: (key: string, operation: Operation) => Promise<Settlement>;
  /** Its holder may take every operation of this node, because none of them can be running. */
  readonly #lock = new KeyedLock();
  readonly #queue: WorkQueue;

  /** @param settle undoes or completes an operation. It may be repeated, and must not reject. */
  constructor(
    deps: PendingDeps,
    settle: (key: string, operation: Operation) => Promise<Settlement>,
  ) {
    const { catalog, records, nodes, nodeId } = (this.#deps = deps);
    this.#settle = settle;
    this.#queue = deps.queues.create({
      name: "network-operations",
      concurrency: Infinity,
      retry: RETRY.bulk,
      list: () => [...records.list("network")].map(networkKey),
      watch: () => [
        catalog.subscribe(({ kind, id }) => kind === "network" && this.#queue.add(id)),
        nodes.onChange(() => this.#queue.hurryAll()),
      ],
      isDue: (key) => this.#list(key).some((operation) => this.#chooseNode(operation) === nodeId),
      run: async (key) => {
        const error = await this.#lock.run(key, () => this.#settleAbandoned(key));
        if (error !== undefined) throw error;
      },
    });
  }

  /** @returns the function that stops it */
  start(): () => Promise<void> {
    this.#queue.start();
    return async () => void this.#queue.stop();
  }

  /**
   * Runs work when no operation runs on the network, and the abandoned ones have had an attempt.
   * @param work returns undefined to be called again, because another node has been faster
   * @throws AppError network_in_use, no_quorum
   */
  whenIdle<T>(key: string, work: () => Promise<T | undefined>): Promise<T> {
    const { clock } = this.#deps;
    return this.#lock.run(key, async () => {
      for (const deadline = clock.monotonic() + WAIT.maxMs; ; await clock.sleep(WAIT.pollMs)) {
        if (!this.#list(key).some(this.#runsElsewhere)) {
          await this.#settleAbandoned(key);
          const result = await work();
          if (result !== undefined) return result;
        }
        if (clock.monotonic() < deadline) continue;
        const what = `another operation on network ${key} has not ended yet: try again later`;
        throw new AppError("network_in_use", what);
      }
    });
  }

  /**
   * Call this within `whenIdle`.
   * @returns undefined if another operation has begun, or the network is gone
   * @throws AppError no_quorum, catalog_degraded
   */
  async begin(network: NetworkRecord, plan: OperationPlan): Promise<Attempt | undefined> {
    const { random, nodeId: node_id, records } = this.#deps;
    const [key, { network_id }] = [networkKey(network), network];
    const ids = { operation_id: random.uuid(), claim_id: random.uuid(), network_id, node_id };
    const operation: Operation = { ...plan, ...ids, state: "running" };
    const unrecorded: Attempt = {
      operation,
      commit: () => Promise.resolve(true),
      settle: async () => ({ failures: (await this.#settle(key, operation)).failures }),
    };
    // Sandboxes pause and resume without a quorum. A failed write could still take effect, and
    // would then undo a success, so none is tried.
    if (changesStatus(plan) && !(await records.read("network", key).catch(() => undefined)))
      return unrecorded;
    // What an earlier pause or resume has left to undo would work against this one.
    const stays = (operation: Operation) => plan.kind === "fork" || !changesStatus(operation);
    const add = (all: Operation[], current: NetworkRecord) =>
      current.network_id !== network_id || all.some(({ state }) => state === "running")
        ? undefined
        : [...all.filter(stays), operation];
    try {
      if (!(await this.#change(key, add)).some(hasClaim(operation))) return undefined;
    } catch (error) {
      // A full disk must not prevent the deletions that free it.
      if (plan.kind === "delete" && isAppError(error, "catalog_degraded")) return unrecorded;
      throw error;
    }
    return {
      operation,
      commit: () => this.#commit(key, operation),
      settle: async () => {
        // A fork may have made more than the other node has seen.
        if (changesStatus(plan) && !this.#list(key).some(hasClaim(operation))) return undefined;
        const settled = await this.#settle(key, operation);
        // After a failure, the queue repeats the attempt.
        await this.#release(key, operation, settled.rest).catch(() => undefined);
        return settled;
      },
    };
  }

  #list = (key: string): Operation[] => listOperations(this.#deps.records.get("network", key));

  #isAble = (id: string): boolean => {
    const { nodeId, nodes, isUp } = this.#deps;
    return id === nodeId || (nodes.get(id) !== undefined && isUp(id));
  };

  #runsElsewhere = ({ state, node_id }: Operation): boolean =>
    state === "running" && node_id !== this.#deps.nodeId && this.#isAble(node_id);

  #chooseNode = ({ node_id }: Operation): string | undefined =>
    [node_id, ...this.#deps.nodes.all().map((node) => node.node_id)].find(this.#isAble);

  /** Takes two writes, because a missing entry could also mean that another node has undone it. */
  async #commit(key: string, operation: Operation): Promise<boolean> {
    const stored = await this.#replace(key, operation, [{ ...operation, state: "done" }]);
    if (!stored.some(hasClaim(operation))) return false;
    await this.#replace(key, operation, []).catch(() => undefined);
    return true;
  }

  /** @returns why an operation is left @throws AppError no_quorum, catalog_degraded */
  async #settleAbandoned(key: string): Promise<AppError | undefined> {
    const { random, nodeId: node_id, log } = this.#deps;
    let reason: AppError | undefined;
    for (const known of this.#list(key)) {
      if (this.#runsElsewhere(known)) continue;
      const claim = { claim_id: random.uuid(), node_id, state: "running" } as const;
      // The local record may be older than a commit.
      const take = (operation: Operation) =>
        operation.state === "done" ? [] : { ...operation, ...claim };
      const stored = await this.#change(key, (all) =>
        all.some(hasClaim(known))
          ? all.flatMap((operation) => (hasClaim(known)(operation) ? take(operation) : operation))
          : undefined,
      );
      const taken = stored.find(hasClaim(claim));
      if (taken === undefined) continue;
      const { failures, rest } = await this.#settle(key, taken);
      await this.#release(key, taken, rest);
      const fields = { network: key, operation: taken.kind, err: failures[0]?.error };
      if (rest !== undefined) reason ??= fields.err;
      else log[fields.err ? "warn" : "info"]("a network's interrupted operation has ended", fields);
    }
    return reason;
  }

  async #release(key: string, operation: Operation, rest: Operation | undefined): Promise<void> {
    const waiting = rest === undefined ? [] : [{ ...rest, state: "waiting" } as const];
    const isSame = ({ operation_id }: Operation) => operation_id === operation.operation_id;
    await this.#change(key, (all) => {
      // A fork that another node has undone may have made further copies since.
      const isLate = rest?.kind === "fork" && !all.some(isSame);
      if (!isLate && !all.some(hasClaim(operation))) return undefined;
      return [...all.filter((operation) => !isSame(operation)), ...waiting];
    });
  }

  #replace(key: string, claimed: Operation, next: readonly Operation[]): Promise<Operation[]> {
    const isOwn = hasClaim(claimed);
    return this.#change(key, (all) =>
      all.some(isOwn)
        ? all.flatMap((operation) => (isOwn(operation) ? next : operation))
        : undefined,
    );
  }

  /** @param change returns undefined to leave the record alone */
  async #change(
    key: string,
    change: (all: Operation[], network: NetworkRecord) => Operation[] | undefined,
  ): Promise<Operation[]> {
    const stored = await this.#deps.records.update("network", key, (network) => {
      const operations = network && change(listOperations(network), network);
      if (network === undefined || operations === undefined) return undefined;
      return operations.length === 0 ? withoutOperations(network) : { ...network, operations };
    });
    return listOperations(stored);
  }
}

function hasClaim({ claim_id }: Pick<Operation, "claim_id">) {
  return (operation: Operation): boolean => operation.claim_id === claim_id;
}
