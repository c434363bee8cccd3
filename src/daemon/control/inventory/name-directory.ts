/**
 * Finds the members that may have an id or a name, so that a claim asks only those. The arbiter
 * lists the keys of each member once, and then notes each claim. It may name too many members, but
 * never too few: of two claims, the later one is sent to the node of the earlier one.
 *
 * A member whose keys the arbiter has not listed is asked by every claim. A member accepts only the
 * arbiter with the latest **term** that has listed its keys, and otherwise asks all members. So two
 * nodes that both take themselves for the arbiter never both leave out a member.
 */
import { LRUCache } from "lru-cache";
import { z } from "zod";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import type { ListArbiters } from "./arbiters.ts";
import { claimantSchema, type Claimant, type Rivals } from "./claims.ts";

/** The arbiter lists a member again when its noted keys exceed its listed keys by this number. */
const MIN_NOTED_KEYS = 1_000;
/** A node forgets a direct claim after this many others, long after the inventory has its object. */
const MAX_DIRECT_CLAIMS = 10_000;
/** A claim has waited for the arbiter already when it goes through another member. */
const PASSED_ON = { timeoutMs: 1_000 };

/** Begins with a number of fixed width, so that terms compare as text. */
const termSchema = z.string().max(128);
const TERM_DIGITS = 16;
const nodeSchema = z.string().max(256);
const kindSchema = z.enum(["sandbox", "volume"]);
type Kind = z.infer<typeof kindSchema>;

const PROTOCOL = defineProtocol({
  id: "name-directory",
  subject: "a question about names",
  methods: {
    claim: {
      request: z.object({
        node_id: nodeSchema,
        /** The arbiter to which the receiver passes the request on. */
        pass_to: nodeSchema.optional(),
        term: termSchema,
        kind: kindSchema,
        keys: z.array(z.string().max(1_024)).max(8),
      }),
      /** Without `nodes`, the sender must ask all members. */
      response: z.object({
        nodes: z.array(z.string()).optional(),
        holders: z.array(claimantSchema),
      }),
      timeoutMs: 2_000,
    },
    list: {
      request: z.object({ term: termSchema }),
      response: z.object({ term: termSchema, keys: z.array(z.string()) }),
    },
  },
});

/** What this node knows of the keys of one kind. */
interface Keys {
  /** Lists the nodes that have the key or have recently claimed it. */
  list(key: string): Claimant[];
  /** Lists the keys of this node's objects and claims. */
  listOwn(): Iterable<string>;
  /** Remembers another node's claim, for the case that the node stops responding. */
  noteClaim(keys: readonly string[], nodeId: string): void;
}

export interface NameDirectoryDeps extends NodeDeps<
  "clock" | "random" | "queues" | "transport" | "members" | "liveness"
> {
  readonly listArbiters: ListArbiters;
  readonly getKeys: (kind: Kind) => Keys;
  /** @throws AppError while this node does not know its objects */
  readonly assertStarted: () => void;
}

interface MemberKeys {
  /** Undefined until the member has listed them in this term. */
  listed?: ReadonlySet<string>;
  /** Claimed since that list was requested. */
  noted: Set<string>;
}

const qualify = (kind: Kind, key: string): string => `${kind} ${key}`;

export class NameDirectory {
  readonly #deps: NameDirectoryDeps;
  readonly #client: RpcClient<typeof PROTOCOL.methods>;
  readonly #listings: WorkQueue;
  readonly #members = new Map<string, MemberKeys>();
  /** The nodes that have sent a claim to this node, of which the arbiter may not know. */
  readonly #direct = new LRUCache<string, ReadonlySet<string>>({
    maxSize: MAX_DIRECT_CLAIMS,
    sizeCalculation: ({ size }) => size,
  });
  /** The latest term that this node has heard of. */
  #term = "";
  /** The term that this node has begun, if any. */
  #ownTerm: string | undefined;

  constructor(deps: NameDirectoryDeps) {
    const { queues, transport, members, liveness } = (this.#deps = deps);
    const handlers: RpcHandlers<typeof PROTOCOL.methods> = {
      claim: ({ pass_to, node_id, term, kind, keys }) => {
        if (pass_to !== undefined)
          return this.#client.call(pass_to, "claim", { node_id, term, kind, keys }, PASSED_ON);
        deps.assertStarted();
        const holders = keys.flatMap((key) => deps.getKeys(kind).list(key));
        const nodes = this.#arbitrate(node_id, term, kind, keys);
        if (node_id !== members.self) deps.getKeys(kind).noteClaim(keys, node_id);
        return { nodes, holders };
      },
      list: ({ term }) => {
        deps.assertStarted();
        this.#hear(term);
        const keys = kindSchema.options.flatMap((kind) =>
          Array.from(deps.getKeys(kind).listOwn(), (key) => qualify(kind, key)),
        );
        return { term: this.#term, keys };
      },
    };
    this.#client = createRpcClient(deps, PROTOCOL, handlers);
    serveRpc(transport, PROTOCOL, handlers);
    this.#listings = queues.start({
      name: "name-directory",
      concurrency: 16,
      retry: RETRY.write,
      isDue: (nodeId) => this.#needsList(nodeId) && liveness.isUp(nodeId),
      run: (nodeId) => this.#list(nodeId),
      // A member that is cut off gives out names without the arbiter.
      watch: () => [
        liveness.onChange((nodeId) => liveness.isUp(nodeId) || this.#members.delete(nodeId)),
        members.onChange(() => {
          for (const nodeId of this.#members.keys())
            if (!members.has(nodeId)) this.#members.delete(nodeId);
        }),
      ],
    });
  }

  /** Tells the arbiter of a claim that this node has noted. Never rejects. */
  async findRivals(kind: Kind, keys: readonly string[]): Promise<Rivals> {
    const { members, listArbiters } = this.#deps;
    const [arbiter, ...successors] = listArbiters();
    if (arbiter === undefined) return { nodes: members.others() };
    const request = { node_id: members.self, term: this.#term, kind, keys };
    const direct = await this.#client.call(arbiter, "claim", request).catch(() => undefined);
    // No other member has heard of the arbiter's own claims, so a broken link needs a detour.
    const third = direct ? undefined : successors.find((nodeId) => nodeId !== members.self);
    const response =
      third === undefined
        ? direct
        : await this.#client
            .call(third, "claim", { ...request, pass_to: arbiter }, PASSED_ON)
            .catch(() => undefined);
    return {
      nodes: [...(response?.nodes ?? members.others()), ...this.#listDirect(kind, keys)],
      reported: response?.holders,
      silent: direct || arbiter === members.self ? [] : [arbiter],
    };
  }

  /** Call this for each claim that another node sends to this node. */
  noteDirectClaim(kind: Kind, keys: readonly string[], nodeId: string): void {
    for (const key of keys.map((key) => qualify(kind, key)))
      this.#direct.set(key, new Set(this.#direct.get(key)).add(nodeId));
  }

  stop = (): Promise<void> => this.#listings.stop();

  #listDirect(kind: Kind, keys: readonly string[]): string[] {
    return keys.flatMap((key) => [...(this.#direct.peek(qualify(kind, key)) ?? [])]);
  }

  /** @returns the members that may have one of the keys; undefined for all */
  #arbitrate(from: string, term: string, kind: Kind, keys: readonly string[]) {
    const { members, listArbiters } = this.#deps;
    if (listArbiters()[0] !== members.self) return undefined;
    this.#hear(term);
    if (this.#ownTerm !== this.#term) this.#beginTerm();
    // The sender has restarted, or has not heard of this term.
    if (term !== this.#term) this.#members.delete(from);
    const qualified = keys.map((key) => qualify(kind, key));
    const nodes = this.#listDirect(kind, keys);
    for (const nodeId of members.others()) {
      const { listed, noted } = this.#getMember(nodeId);
      if (listed === undefined || qualified.some((key) => listed.has(key) || noted.has(key)))
        nodes.push(nodeId);
      if (nodeId === from) for (const key of qualified) noted.add(key);
      if (this.#needsList(nodeId)) this.#listings.add(nodeId);
    }
    return term === this.#term ? nodes : undefined;
  }

  #hear(term: string): void {
    if (term <= this.#term) return;
    this.#term = term;
    this.#members.clear();
  }

  #beginTerm(): void {
    const { clock, random } = this.#deps;
    // The time usually exceeds the terms that a restart has made this node forget.
    const number = Math.max(Number(this.#term.slice(0, TERM_DIGITS)) + 1, Math.floor(clock.now()));
    this.#ownTerm = `${String(number).padStart(TERM_DIGITS, "0")} ${random.uuid()}`;
    this.#hear(this.#ownTerm);
  }

  #getMember = (nodeId: string): MemberKeys =>
    this.#members.getOrInsertComputed(nodeId, () => ({ noted: new Set() }));

  /** No deletion is reported, so only a new list frees the memory of former names. */
  #needsList(nodeId: string): boolean {
    const member = this.#members.get(nodeId);
    if (member?.listed === undefined) return member !== undefined;
    return member.noted.size > MIN_NOTED_KEYS + member.listed.size;
  }

  async #list(nodeId: string): Promise<void> {
    const [member, term] = [this.#getMember(nodeId), this.#term];
    // A claim is noted by its own node first, so the list has it unless it has ended.
    const before = member.noted;
    if (member.listed !== undefined) member.listed = before.union(member.listed);
    member.noted = new Set();
    const response = await this.#client.call(nodeId, "list", { term });
    this.#hear(response.term);
    member.listed = new Set(response.keys);
  }
}
