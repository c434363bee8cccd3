/** Nodes that replicate: the real catalog over an in-memory store, on a test network and clock. */
import type { ClusterConfig, Entry, Log } from "../../src/domain/index.ts";
import type { Liveness, Deps, ProbeLoad, Verdict } from "../../src/gossip/ports/ports.ts";
import { createRegisters } from "../../src/gossip/registers/registers.ts";
import { createReplication } from "../../src/gossip/sync/index.ts";
import {
  batchSchema,
  decode,
  encode,
  feedRequestSchema,
  type FeedRequest,
  type WireEntry,
} from "../../src/gossip/sync/messages.ts";
import type { PurgeTimes } from "../../src/gossip/sync/purge.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { Net, hostDeps, type HostClock } from "./fake-net-membership.ts";
import {
  memoryDatabase,
  recordedLog,
  replicaEntry,
  templateEntry,
  templateValue,
} from "./storage.ts";

export interface Batch {
  readonly h: string;
  readonly e: readonly WireEntry[];
}

interface ReplicaOptions {
  /** The node's disk from an earlier run. */
  readonly database?: ReturnType<typeof memoryDatabase>;
  readonly purge?: PurgeTimes;
  /** False: the node compares catalogs only on request, never by itself. */
  readonly rounds?: boolean;
}

/** Virtual milliseconds in which every periodic task has run several times. */
export const AWHILE = 30_000;

export class ReplicaNet extends Net {
  /** Names of the members, the same on every node. */
  readonly members: string[] = [];
  /** Names of the members that all others take for dead. */
  readonly knownDead = new Set<string>();
  readonly #listeners = new Set<() => void>();
  #uuids = 0;

  constructor() {
    super();
    // The catalog's writer needs turns of the event loop.
    this.line.settle = async () => {
      for (let turn = 0; turn < 12; turn++) await new Promise((next) => setImmediate(next));
    };
  }

  setMembers(names: readonly string[]): void {
    this.members.splice(0, Infinity, ...names);
    for (const listener of this.#listeners) listener();
  }

  /** Starts a node, and makes it a member if it is not one yet. */
  async open(name: string, options: ReplicaOptions = {}): Promise<Replica> {
    if (!this.members.includes(name)) this.setMembers([...this.members, name]);
    const database = options.database ?? memoryDatabase();
    const log = recordedLog();
    const base = hostDeps(this, name, this.members);
    const catalog = await openCatalog({
      dir: "unused",
      log,
      clock: base.clock,
      openDatabase: async () => database,
    });
    const members: Deps["members"] = {
      ...base.members,
      config: () => ({}) as ClusterConfig,
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => this.#listeners.delete(listener);
      },
    };
    // A node must draw different ids after each restart.
    const random = { ...base.random, uuid: () => `uuid-${++this.#uuids}` };
    return new Replica(this, { ...base, members, catalog, random, log }, { ...options, database });
  }

  /** Delivers a message as if `signer` had published it; returns the node's verdict. */
  injectMessage(to: Replica, signer: string, body: unknown): Verdict {
    return to.hear(`p${signer}`, typeof body === "string" ? Buffer.from(body) : encode(body));
  }
}

export class Replica {
  readonly name: string;
  readonly clock: HostClock;
  readonly catalog: Deps["catalog"];
  readonly replication: ReturnType<typeof createReplication>;
  readonly database: ReturnType<typeof memoryDatabase>;
  readonly log: Log & { readonly lines: ReturnType<typeof recordedLog>["lines"] };
  /** Batches that this node has published, and requests it has sent; tests empty these lists. */
  readonly batches: Batch[] = [];
  readonly requests: { readonly to: string; readonly request: FeedRequest; atMs: number }[] = [];
  readonly #net: ReplicaNet;
  #hear: (from: string, body: Uint8Array) => Verdict = () => "ignore";
  #load: ProbeLoad | undefined;

  constructor(
    net: ReplicaNet,
    deps: Omit<Deps, "log"> & { log: Replica["log"]; clock: HostClock },
    { database, purge, rounds = true }: ReplicaOptions & Pick<Replica, "database">,
  ) {
    this.#net = net;
    this.name = deps.members.self;
    this.clock = deps.clock;
    this.catalog = deps.catalog;
    this.database = database;
    this.log = deps.log;
    const transport = this.#recording(deps.transport);
    const watched = { ...deps, transport };
    const carry = (load: ProbeLoad) => (this.#load = load);
    const liveness = {
      isUp: (name: string) => rounds && !net.knownDead.has(name),
      carry,
    } as unknown as Liveness;
    const registers = createRegisters({ ...watched, liveness });
    const own = purge === undefined ? {} : { purge };
    this.replication = createReplication({ ...watched, ...own, liveness, registers });
    this.replication.start();
  }

  hear(from: string, body: Uint8Array): Verdict {
    return this.#hear(from, body);
  }

  /**
   * Exchanges a liveness probe and its response, by which each node learns the state of the other's
   * catalog.
   */
  probe(other: Replica): void {
    const mark = this.#load?.report();
    if (mark !== undefined) other.#load?.hear(`p${this.name}`, mark);
    const response = other.#load?.report();
    if (response !== undefined) this.#load?.hear(`p${other.name}`, response);
  }

  /** Requests of one kind sent since `clearRequests`. */
  requested<Q extends FeedRequest["q"]>(kind: Q): Extract<FeedRequest, { q: Q }>[] {
    return this.requests.flatMap(({ request }) =>
      request.q === kind ? [request as Extract<FeedRequest, { q: Q }>] : [],
    );
  }

  clearRequests(): void {
    this.requests.length = 0;
  }

  async write(...entries: Entry[]): Promise<void> {
    await this.catalog.merge(entries);
  }

  /** Resolves when everything that the peer has is also here. */
  async syncWith(peer: string): Promise<void> {
    let isOver = false;
    const done = this.replication.syncWith(peer, { timeoutMs: 3_000 });
    done.finally(() => (isOver = true)).catch(() => undefined);
    for (let turn = 0; turn < 200 && !isOver; turn++) await this.#net.line.run(20);
    if (!isOver) throw new Error(`${this.name} was not done with ${peer} after 4 s`);
    await done;
  }

  /** Stops the node; its database remains. */
  async stop(): Promise<void> {
    this.#net.hosts.delete(`p${this.name}`);
    await this.replication.stop();
    await this.#net.line.settle();
    await this.catalog.close();
  }

  #recording(transport: Deps["transport"]): Deps["transport"] {
    return {
      ...transport,
      publish: (topic, body) => {
        if (topic === "changes") this.batches.push(decode(batchSchema, body));
        return transport.publish(topic, body);
      },
      request: (to, protocol, body, options) => {
        if (protocol === "feed") {
          const request = decode(feedRequestSchema, body);
          this.requests.push({ to, request, atMs: this.#net.line.at });
        }
        return transport.request(to, protocol, body, options);
      },
      subscribe: (topic, handler) => {
        if (topic === "changes") this.#hear = handler;
        transport.subscribe(topic, handler);
      },
    };
  }
}

/** Lists the ids of a kind that are not deleted, sorted. */
export const listIds = (node: Replica, kind: "template" | "replica"): string[] =>
  [...node.catalog.list(kind)].map(({ id }) => id).sort();

export const tombstone = ({ owner, kind, id, version }: Entry): Entry => ({
  owner,
  kind,
  id,
  version: version + 1,
});

export const templates = (count: number, from = 0): Entry[] =>
  Array.from({ length: count }, (_, at) =>
    templateEntry(`t${String(from + at).padStart(5, "0")}`, 1),
  );

/** Creates a template entry whose value takes about this many characters. */
export function bulky(id: string, characters: number): Entry {
  const entry = templateEntry(id, 1);
  return { ...entry, value: { ...templateValue(id), last_error: "x".repeat(characters) } };
}

export { replicaEntry, templateEntry };
