/**
 * Keeps ids and names unique in the cluster without a quorum. A node first notes its claim and then
 * asks every member, so of two nodes that reach each other at least one sees the other's claim. If
 * both are undecided, the node with the higher id gives way. For a member that does not respond,
 * the inventory and the claims that it has recently made count instead, as any responding member
 * knows them. Only nodes without any member in common can give out a name twice.
 */
import { z } from "zod";
import {
  AppError,
  isSandboxSummary,
  sandboxKeys,
  volumeKey,
  type InventoryItem,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "./inventory.ts";

type Kind = "sandbox" | "volume";

/** A node that has or is about to have an id or name. */
export const claimantSchema = z.object({
  key: z.string(),
  node_id: z.string(),
  sandbox_id: z.string().optional(),
});
export type Claimant = z.infer<typeof claimantSchema>;

/** Time for which another node's claim is remembered, unless its object appears earlier. */
const GRANTED_MS = 10_000;

interface OwnClaim {
  isDecided: boolean;
  /** The claim to which this one has given way. */
  lostTo?: Claimant;
}

export interface ClaimDeps extends NodeDeps<"clock" | "members"> {
  readonly inventory: Pick<Inventory, "findSandboxes" | "findVolumes" | "onRemoteChange">;
}

export interface Claim {
  readonly kind: Kind;
  readonly keys: readonly string[];
  /** Makes `respond` run on a member. Rejects if the member does not respond. */
  readonly send: (nodeId: string) => Promise<readonly Claimant[]>;
}

export class Claims {
  readonly #deps: ClaimDeps;
  readonly #own = new Map<string, OwnClaim>();
  /** Monotonic times of other nodes' claims, by key and node. The oldest key is first. */
  readonly #granted = new Map<string, Map<string, number>>();

  constructor(deps: ClaimDeps) {
    this.#deps = deps;
    deps.inventory.onRemoteChange((item) => this.#forgetGrants(item));
  }

  /**
   * Runs work that creates an object with these keys, if no other object has any of them. The
   * object must be in this node's inventory when the work ends.
   * @throws AppError sandbox_already_exists, volume_already_exists
   */
  async hold<T>({ kind, keys, send }: Claim, work: () => Promise<T>): Promise<T> {
    if (keys.length === 0) return work();
    const { self } = this.#deps.members;
    const here = keys
      .flatMap((key) => this.#claimants(kind, key))
      .find((it) => it.node_id === self);
    if (here !== undefined) throw takenError(kind, here, "here");
    const claim: OwnClaim = { isDecided: false };
    for (const key of keys) this.#own.set(`${kind} ${key}`, claim);
    try {
      const { confirmed, reported, silent } = await this.#askAll(send);
      const claimant = confirmed[0] ?? claim.lostTo;
      if (claimant !== undefined) throw takenError(kind, claimant, "up");
      const known = [...reported, ...keys.flatMap((key) => this.#claimants(kind, key))];
      const absent = known.find(({ node_id }) => silent.has(node_id));
      if (absent !== undefined) throw takenError(kind, absent, "down");
      claim.isDecided = true;
      return await work();
    } finally {
      for (const key of keys) this.#own.delete(`${kind} ${key}`);
    }
  }

  /** Handles another node's claim. Returns the claimants that this node knows, itself included. */
  respond(kind: Kind, keys: readonly string[], from: string): Claimant[] {
    const { self } = this.#deps.members;
    const givesWay = ({ key, node_id }: Claimant): boolean =>
      node_id === self && from < self && this.#own.get(`${kind} ${key}`)?.isDecided === false;
    const all = keys.flatMap((key) => this.#claimants(kind, key));
    const claimants = all.filter((one) => one.node_id !== from && !givesWay(one));
    if (claimants.some(({ node_id }) => node_id === self)) return claimants;
    for (const key of keys) {
      const claim = this.#own.get(`${kind} ${key}`);
      if (claim !== undefined) claim.lostTo ??= { key, node_id: from };
      this.#grant(`${kind} ${key}`, from);
    }
    return claimants;
  }

  /** Lists the nodes that have the key or have recently claimed it, as far as this node knows. */
  list = (kind: Kind, key: string): Claimant[] => this.#claimants(kind, key);

  /** `confirmed` are the claimants that have said so themselves. */
  async #askAll(send: Claim["send"]) {
    const confirmed: Claimant[] = [];
    const reported: Claimant[] = [];
    const silent = new Set<string>();
    const requests = this.#deps.members.others().map(async (nodeId) => {
      try {
        for (const one of await send(nodeId))
          (one.node_id === nodeId ? confirmed : reported).push(one);
      } catch {
        silent.add(nodeId);
      }
    });
    await Promise.all(requests);
    return { confirmed, reported, silent };
  }

  #claimants(kind: Kind, key: string): Claimant[] {
    const { inventory, members, clock } = this.#deps;
    const claimants: Claimant[] =
      kind === "sandbox"
        ? inventory
            .findSandboxes(key)
            .map(({ node_id, sandbox_id }) => ({ key, node_id, sandbox_id }))
        : inventory.findVolumes(key).map(({ node_id }) => ({ key, node_id }));
    const own = this.#own.get(`${kind} ${key}`);
    if (own !== undefined) claimants.push({ key, node_id: members.self });
    for (const [node_id, atMs] of this.#granted.get(`${kind} ${key}`) ?? []) {
      if (clock.monotonic() - atMs < GRANTED_MS) claimants.push({ key, node_id });
    }
    return claimants;
  }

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

  /** From now on the inventory says whether the node has the keys. */
  #forgetGrants(item: InventoryItem): void {
    if (this.#granted.size === 0) return;
    if (!isSandboxSummary(item)) {
      this.#granted.get(`volume ${volumeKey(item)}`)?.delete(item.node_id);
    } else if (item.status !== "DELETED") {
      for (const key of sandboxKeys(item))
        this.#granted.get(`sandbox ${key}`)?.delete(item.node_id);
    }
  }
}

function takenError(kind: Kind, claimant: Claimant, where: "here" | "up" | "down"): AppError {
  const { key, node_id, sandbox_id = key } = claimant;
  const place = where === "down" ? `node ${node_id}, which does not respond` : `node ${node_id}`;
  const hint = `choose another name; this one is free again when its ${kind} is deleted or ${node_id} is removed`;
  const meta = { node_id, ...(where === "down" ? { hint } : {}) };
  if (kind === "volume") {
    return new AppError("volume_already_exists", `volume ${key} already exists on ${place}`, {
      meta,
    });
  }
  const text =
    where === "here"
      ? `sandbox ${key} already exists`
      : sandbox_id === key
        ? `sandbox ${key} already exists on ${place}`
        : `the name ${key} belongs to sandbox ${sandbox_id} on ${place}`;
  return new AppError("sandbox_already_exists", text, { meta });
}
