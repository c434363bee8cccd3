/**
 * Keeps ids and names unique in the cluster without a quorum. A node first notes its claim and then
 * asks each member that may have the key, so of two nodes that reach each other at least one sees the
 * other's claim. The arbiter says which members these are, and without its response all are asked.
 * If both claims are undecided, the node with the higher id gives way. For a member that does not
 * respond, the inventory and the claims that it has recently made count instead.
 *
 * The request behind a claim may still fail, so a claim never proves that an object exists. A
 * request that meets a claim withdraws its own, and tries again until the outcome is known. It
 * holds no key while it waits, so two requests cannot wait for each other.
 */
import { z } from "zod";
import {
  LIMITS,
  backoffMs,
  creationInProgressError,
  isCreationInProgress,
  nodesOfSandboxId,
  type AppError,
  type NameKind,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

/** A node that has or is about to have an id or name. */
export const claimantSchema = z.object({
  key: z.string(),
  node_id: z.string(),
  sandbox_id: z.string().optional(),
  /** The request that creates the object may still fail. */
  is_pending: z.boolean(),
});
export type Claimant = z.infer<typeof claimantSchema>;

/** Time for which another node's claim is remembered, unless its object appears earlier. */
const GRANTED_MS = 10_000;
/** Time in which the deletion of an object behind a broken link leaves its batch, and reaches every member. */
const RELAY_MS = LIMITS.factBatchMs + 1_000;
/** Nothing reports the end of another node's claim, so a waiting request polls. */
const RETRY = { firstMs: 20, maxMs: 500 };

interface OwnClaim {
  isDecided: boolean;
  /** The claim to which this one has given way. */
  lostTo?: Claimant;
}

export interface ClaimDeps extends NodeDeps<"clock" | "members"> {
  readonly nodes: Pick<Nodes, "get">;
}

/** The objects that have names of one kind. */
export interface NamedObjects {
  /** Lists the objects of all nodes that have the key, as far as this node knows. */
  find(key: string): Claimant[];
  toTakenError(claimant: Claimant, where: "here" | "up" | "down"): AppError;
}

export interface ClaimOptions {
  /** Ends the wait for another request's claim. */
  readonly signal?: AbortSignal | undefined;
  /** The claim outlasts successful work until this aborts, because a later step may undo the work. */
  readonly keepUntil?: AbortSignal | undefined;
}

/** What a claim has learned from the arbiter. */
export interface Rivals {
  /** The members that may have one of the keys, besides those in `reported`. */
  readonly nodes: readonly string[];
  readonly reported?: readonly Claimant[] | undefined;
  /** The members that have already failed to respond. */
  readonly silent?: readonly string[];
}

export interface Claim extends ClaimOptions {
  readonly keys: readonly string[];
  /** Without this function, all members are asked. */
  readonly findRivals?: () => Promise<Rivals>;
  /** Makes `respond` run on a member. Rejects if the member does not respond. */
  readonly send: (nodeId: string) => Promise<readonly Claimant[]>;
}

const toPending = (key: string, node_id: string): Claimant => ({ key, node_id, is_pending: true });
const toNodeId = ({ node_id }: Claimant): string => node_id;
const isSettled = ({ is_pending }: Claimant): boolean => !is_pending;

export class Claims {
  readonly #deps: ClaimDeps;
  readonly #kind: NameKind;
  readonly #objects: NamedObjects | undefined;
  readonly #own = new Map<string, OwnClaim>();
  /** Monotonic times of other nodes' claims, by key and node. The oldest key is first. */
  readonly #granted = new Map<string, Map<string, number>>();

  /** @param objects if absent, requests only take turns, and their work looks for the name */
  constructor(deps: ClaimDeps, kind: NameKind, objects?: NamedObjects) {
    this.#deps = deps;
    this.#kind = kind;
    this.#objects = objects;
  }

  /**
   * Runs work that creates an object with these keys, if no other object has any of them. `find`
   * must list the object when the work ends. Work that throws `creationInProgressError` is repeated.
   * @throws AppError the kind's error for a taken name; `creationInProgressError` if another
   * request holds a key for too long, or on a node that is down
   */
  async hold<T>(claim: Claim, work: () => Promise<T>): Promise<T> {
    if (claim.keys.length === 0) return work();
    const { clock, nodes } = this.#deps;
    const beganMs = clock.monotonic();
    const deadlineMs = beganMs + LIMITS.nameWaitMs;
    const unresolved = new Map<string, Claimant>();
    for (let attempt = 1; ; attempt++) {
      try {
        const mayMissDeletion = clock.monotonic() - beganMs < RELAY_MS;
        return await this.#attempt(claim, work, unresolved, mayMissDeletion);
      } catch (error) {
        if (!isCreationInProgress(error)) throw error;
        const isDown = nodes.get(String(error.meta["node_id"]))?.healthy === false;
        if (isDown || clock.monotonic() >= deadlineMs) throw error;
      }
      await clock.sleep(backoffMs(RETRY, attempt), { signal: claim.signal });
    }
  }

  /** Handles another node's claim. Returns the claimants that this node knows, itself included. */
  respond(keys: readonly string[], from: string): Claimant[] {
    const { self } = this.#deps.members;
    const givesWay = ({ key, node_id }: Claimant): boolean =>
      node_id === self && from < self && this.#own.get(key)?.isDecided === false;
    const claimants = keys
      .flatMap(this.list)
      .filter((claimant) => claimant.node_id !== from && !givesWay(claimant));
    if (claimants.some(({ node_id }) => node_id === self)) return claimants;
    for (const key of keys) {
      const claim = this.#own.get(key);
      if (claim !== undefined) claim.lostTo ??= toPending(key, from);
      this.#grant(key, from);
    }
    return claimants;
  }

  /** Lists the nodes that have the key or have recently claimed it, as far as this node knows. */
  list = (key: string): Claimant[] => {
    const { members, clock } = this.#deps;
    const isClaimed = this.#own.has(key);
    const claimants = (this.#objects?.find(key) ?? []).map((claimant) =>
      isClaimed && claimant.node_id === members.self ? { ...claimant, is_pending: true } : claimant,
    );
    if (isClaimed) claimants.push(toPending(key, members.self));
    for (const [nodeId, atMs] of this.#granted.get(key) ?? []) {
      if (clock.monotonic() - atMs < GRANTED_MS) claimants.push(toPending(key, nodeId));
    }
    return claimants;
  };

  listClaimed = (): Iterable<string> => this.#own.keys();

  /** Remembers another node's claim, for the case that the node stops responding. */
  noteClaim(keys: readonly string[], nodeId: string): void {
    for (const key of keys) this.#grant(key, nodeId);
  }

  /** Call this when `find` has learned of the node's object, and so says whether it has the key. */
  forgetGrant(key: string, nodeId: string): void {
    this.#granted.get(key)?.delete(nodeId);
  }

  /**
   * @param unresolved by node, the claims of earlier attempts whose outcome is unknown. They still
   * count when the members have forgotten them: their node may be at work behind a broken link.
   * @param mayMissDeletion a deletion that has preceded the request may still be on its way here.
   * So an object on a node that is up but does not respond only makes the request wait.
   */
  async #attempt<T>(
    request: Claim,
    work: () => Promise<T>,
    unresolved: Map<string, Claimant>,
    mayMissDeletion: boolean,
  ): Promise<T> {
    const { members, nodes } = this.#deps;
    const { keys, keepUntil } = request;
    const { self } = members;
    const isDoubtful = (claimant: Claimant): boolean =>
      mayMissDeletion && isSettled(claimant) && nodes.get(claimant.node_id)?.healthy === true;
    const here = keys.flatMap(this.list).filter(({ node_id }) => node_id === self);
    this.#assertFree({ here });
    const claim: OwnClaim = { isDecided: false };
    for (const key of keys) this.#own.set(key, claim);
    const release = () => keys.forEach((key) => this.#own.delete(key));
    try {
      const { confirmed, reported, silent } = await this.#ask(request, [...unresolved.values()]);
      const up = claim.lostTo === undefined ? confirmed : [...confirmed, claim.lostTo];
      const known = [...reported, ...keys.flatMap(this.list), ...unresolved.values()];
      const unconfirmed = known.filter(({ node_id }) => silent.has(node_id));
      const down = unconfirmed.map((claimant) =>
        isDoubtful(claimant) ? toPending(claimant.key, claimant.node_id) : claimant,
      );
      unresolved.clear();
      for (const claimant of [...up, ...unconfirmed.filter((other) => !isDoubtful(other))])
        unresolved.set(claimant.node_id, claimant);
      this.#assertFree({ up, down });
      claim.isDecided = true;
      const result = await work();
      if (keepUntil?.aborted === false) keepUntil.addEventListener("abort", release);
      else release();
      return result;
    } catch (error) {
      release();
      throw error;
    }
  }

  /** An object that exists decides the request, whatever becomes of the pending claims. */
  #assertFree(claimants: Partial<Record<"here" | "up" | "down", readonly Claimant[]>>): void {
    const all = (["here", "up", "down"] as const).flatMap((where) =>
      (claimants[where] ?? []).map((claimant) => ({ claimant, where })),
    );
    const taken = all.find(({ claimant }) => isSettled(claimant));
    if (taken !== undefined && this.#objects !== undefined)
      throw this.#objects.toTakenError(taken.claimant, taken.where);
    const [held] = all;
    if (held === undefined) return;
    const { key, node_id: nodeId } = held.claimant;
    throw creationInProgressError(this.#kind, key, { nodeId, isSilent: held.where === "down" });
  }

  /**
   * Asks the rivals, and each member that anybody names as a claimant. All members are asked if a
   * claimant is silent, because each judges for itself whether that node's objects have expired. They
   * are also asked if a member has only just fallen silent, because two of them have its deposits.
   * `confirmed` are the claimants that have said so themselves.
   */
  async #ask({ keys, send, findRivals }: Claim, unresolved: readonly Claimant[]) {
    const { members, nodes } = this.#deps;
    const rivals = await findRivals?.();
    const confirmed: Claimant[] = [];
    const reported = [...(rivals?.reported ?? [])];
    const silent = new Set(rivals?.silent);
    const asked = new Set([members.self, ...silent]);
    const ask = async (nodeId: string) => {
      asked.add(nodeId);
      try {
        for (const claimant of await send(nodeId))
          (claimant.node_id === nodeId ? confirmed : reported).push(claimant);
      } catch {
        silent.add(nodeId);
      }
    };
    for (;;) {
      const named = [...reported, ...keys.flatMap(this.list), ...unresolved].map(toNodeId);
      const isUnclear = (nodeId: string) =>
        named.includes(nodeId) || nodes.get(nodeId)?.healthy === true;
      const wanted =
        rivals === undefined || silent.values().some(isUnclear)
          ? members.others()
          : [...rivals.nodes, ...named, ...keys.flatMap(this.#listHomes)];
      const next = [...new Set(wanted)].filter((id) => !asked.has(id) && members.has(id));
      if (next.length === 0) return { confirmed, reported, silent };
      await Promise.all(next.map(ask));
    }
  }

  /** Nobody claims a generated id, which names its node instead. */
  #listHomes = (key: string): string[] => nodesOfSandboxId(key, this.#deps.members.nodes());

  #grant(key: string, nodeId: string): void {
    const nowMs = this.#deps.clock.monotonic();
    const times = this.#granted.get(key) ?? new Map<string, number>();
    this.#granted.delete(key);
    for (const [oldest, its] of this.#granted) {
      if (nowMs - Math.max(...its.values()) < GRANTED_MS) break;
      this.#granted.delete(oldest);
    }
    this.#granted.set(key, times.set(nodeId, nowMs));
  }
}
