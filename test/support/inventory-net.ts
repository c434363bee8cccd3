/**
 * Members with the real inventory, claims and requests about sandboxes, over catalogs in memory.
 * Gossip moves only when the test says so, and sandboxes are rows without a driver.
 */
import { Inventory } from "../../src/daemon/control/inventory/inventory.ts";
import { createEventHub } from "../../src/daemon/control/records/events.ts";
import { createFacts } from "../../src/daemon/control/records/records.ts";
import { RequestGate } from "../../src/daemon/control/sandboxes/access/request-gate.ts";
import { createSandboxRpc } from "../../src/daemon/control/sandboxes/cluster/sandbox-rpc.ts";
import {
  findSandbox,
  AppError,
  sandboxKeys,
  type ChangeEvent,
  type NodeFact,
  type SandboxInfo,
  type VolumeInfo,
} from "../../src/domain/index.ts";
import type { Liveness, Members, Transport } from "../../src/gossip/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { realRandom } from "./http-app.ts";
import { manualClock, memoryDatabase, realClock, recordedLog } from "./storage.ts";
import { createQueues } from "./work.ts";

type Handler = Parameters<Transport["handle"]>[1];
type Wanted = Partial<SandboxInfo> & Pick<SandboxInfo, "sandbox_id">;
export type NetNode = Awaited<ReturnType<InventoryNet["open"]>>;

const openMemoryCatalog = () =>
  openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });

export class InventoryNet {
  readonly clock = { ...manualClock(), monotonic: (): number => this.clock.time, time: 1.8e12 };
  /** These nodes count as healthy, even for a node that cannot reach them. */
  readonly healthy = new Set<string>();
  /** Requests between members, and the bytes of their responses. */
  readonly traffic = { requests: 0, bytes: 0 };
  /** Runs whenever a request waits for a name. */
  duringWait: (() => Promise<void>) | undefined;
  /** Without an arbiter, each claim goes to all members. */
  arbiter: string | undefined;
  #names: readonly string[] = [];
  readonly #nodes = new Map<string, NetNode>();
  readonly #handlers = new Map<string, Handler>();
  readonly #cuts = new Set<string>();
  readonly #memberListeners = new Set<() => void>();

  static async make(...names: string[]): Promise<InventoryNet> {
    const net = new InventoryNet();
    net.#names = names;
    for (const name of names) await net.restart(name);
    return net;
  }

  /** Makes a member the arbiter, which then lists the keys of the members that it reaches. */
  async appoint(arbiter: string): Promise<void> {
    this.arbiter = arbiter;
    await this.node(arbiter).rpc.claimSandbox([`claim-${arbiter}`], async () => undefined);
    await new Promise(setImmediate);
  }

  node(name: string): NetNode {
    return this.#nodes.get(name) as NetNode;
  }

  /** Starts the node's daemon again, over its catalog and its sandboxes. */
  async restart(name: string, { recovers = true } = {}): Promise<void> {
    const before = this.#nodes.get(name);
    before?.inventory.stop();
    const node = await this.open(name, before?.catalog, before?.rows);
    this.#nodes.set(name, node);
    const own = { sandboxes: () => [...node.rows.values()], volumes: () => [] };
    if (recovers) await node.inventory.start(own);
  }

  setMembers(...names: string[]): void {
    this.#names = names;
    for (const listener of this.#memberListeners) listener();
  }

  cut(name: string, ...others: string[]): void {
    for (const other of others) this.#cuts.add(`${name} ${other}`).add(`${other} ${name}`);
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Sends each node's own changes to the nodes that it reaches. @returns their bytes */
  async gossip(receivers = this.#names): Promise<number> {
    let bytes = 0;
    for (const [name, { catalog, sent }] of this.#nodes) {
      // Writes of facts that are under way come first.
      for (let sequence = -1; sequence !== catalog.sequence();) {
        sequence = catalog.sequence();
        await new Promise(setImmediate);
        await catalog.merge([]);
      }
      for (const to of receivers) {
        if (to === name || this.#cuts.has(`${name} ${to}`)) continue;
        const changes = await catalog.changes(sent.get(to) ?? 0, Infinity);
        sent.set(to, catalog.sequence());
        const entries = changes.flatMap(({ entry }) => (entry.owner === name ? [entry] : []));
        if (entries.length > 0) bytes += JSON.stringify(entries).length;
        await this.node(to).catalog.merge(entries);
      }
    }
    return bytes;
  }

  async open(
    self: string,
    kept?: Awaited<ReturnType<typeof openMemoryCatalog>>,
    rows = new Map<string, SandboxInfo>(),
  ) {
    const catalog = kept ?? (await openMemoryCatalog());
    const clock = { ...this.clock, now: () => this.clock.time };
    const members = this.#members(self);
    const hub = createEventHub(clock, realRandom);
    const events: ChangeEvent[] = [];
    hub.subscribe((event) => events.push(event));
    const facts = createFacts(catalog, clock, self);
    const inventory = new Inventory({
      catalog,
      facts,
      members,
      hub,
      clock,
      queues: createQueues(),
    });
    // A request that waits for a name lets the time pass.
    const sleep = async (ms: number, { signal }: { signal?: AbortSignal } = {}) => {
      signal?.throwIfAborted();
      await new Promise(setImmediate);
      await this.duringWait?.();
      this.clock.time += ms;
    };
    const findNode = (id: string) =>
      this.healthy.has(id) ? ({ node_id: id, healthy: true } as NodeFact) : undefined;
    const volumes: VolumeInfo[] = [];
    const rpc = createSandboxRpc({
      transport: this.#transport(self),
      members,
      inventory,
      random: realRandom,
      queues: createQueues(),
      liveness: { isUp: () => true, onChange: () => () => undefined } as unknown as Liveness,
      listArbiters: () =>
        this.arbiter === undefined
          ? []
          : [this.arbiter, ...this.#names.filter((name) => name !== this.arbiter)],
      // No fact waits here.
      factBatches: { publishKeys: async () => undefined },
      factDeposits: { onDeposit: () => undefined },
      clock: { ...clock, sleep },
      nodes: { get: findNode, all: () => [] },
      records: { get: () => undefined },
      sandboxes: {
        list: (ids = [...rows.keys()]) => ids.flatMap((id) => rows.get(id) ?? []),
        listByVolume: () => [...rows.values()],
        startingIds: () =>
          [...rows].flatMap(([id, { status }]) => (status === "STARTING" ? id : [])),
        gate: new RequestGate(clock),
        find: (idOrName) => findSandbox([...rows.values()], idOrName),
        ended: () => [],
        findEnded: () => undefined,
        findSigner: () => undefined,
      },
      ownVolumes: async () => volumes,
    });
    const put = (wanted: Wanted): SandboxInfo => {
      const created_at = new Date(++this.clock.time).toISOString();
      const usual = { template_id: "tpl-1", ports: {}, labels: {}, timings: {}, created_at };
      const known = rows.get(wanted.sandbox_id);
      const info: SandboxInfo = { ...usual, node_id: self, status: "RUNNING", ...known, ...wanted };
      rows.set(info.sandbox_id, info);
      hub.publish("sandbox", info.sandbox_id, info);
      return info;
    };
    const remove = (sandbox_id: string): void => {
      rows.delete(sandbox_id);
      const end = { reason: "killed", at: new Date(clock.now()).toISOString() };
      hub.publish("sandbox", sandbox_id, { sandbox_id, deleted: true, end });
    };
    const start = (wanted: Wanted) =>
      rpc.claimSandbox(sandboxKeys(wanted), async () => put(wanted));
    const createVolume = (name: string) =>
      rpc.claimVolume(name, async () => {
        const created_at = new Date(clock.now()).toISOString();
        const volume = { name, node_id: self, size_bytes: 1, created_at };
        volumes.push({ ...volume, used_bytes: 0, used_by: [] });
        await inventory.updateVolume(volume, true);
      });
    const sent = new Map<string, number>();
    return {
      catalog,
      members,
      inventory,
      rpc,
      rows,
      events,
      sent,
      put,
      remove,
      start,
      createVolume,
    };
  }

  #members(self: string): Members {
    const members: Partial<Members> = {
      self,
      nodes: () => this.#names,
      others: () => this.#names.filter((name) => name !== self),
      has: (name) => this.#names.includes(name),
      findPeer: (name) => name,
      findNode: (peer) => peer,
      onChange: (listener) => {
        this.#memberListeners.add(listener);
        return () => this.#memberListeners.delete(listener);
      },
    };
    return members as Members;
  }

  #transport(self: string): Transport {
    const transport: Partial<Transport> = {
      handle: (protocol, handler) => void this.#handlers.set(`${self} ${protocol}`, handler),
      request: async (to, protocol, body) => {
        // Lets requests of several nodes cross.
        await Promise.resolve();
        const handler = this.#handlers.get(`${to} ${protocol}`);
        if (handler === undefined || this.#cuts.has(`${self} ${to}`)) {
          throw new AppError("peer_unreachable");
        }
        const response = await handler(self, body);
        this.traffic.requests++;
        this.traffic.bytes += response.length;
        return response;
      },
    };
    return transport as Transport;
  }
}
