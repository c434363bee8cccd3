/** Cluster members made by the real `createCluster`, over in-memory catalogs and a test network. */
import {
  storageFrom,
  type Catalog,
  type ClusterConfig,
  type Entry,
} from "../../src/domain/index.ts";
import { createCluster, type Cluster } from "../../src/gossip/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { hostDeps, Net, type HostClock } from "./fake-net-membership.ts";
import { memoryDatabase, recordedLog, type MemoryDatabase, type RecordedLog } from "./storage.ts";
import { driverFields } from "./node-capabilities.ts";

export interface Member {
  readonly name: string;
  /** Equals the name, unless the host has replaced another one of that name. */
  readonly identity: string;
  readonly catalog: Catalog;
  readonly cluster: Cluster;
  readonly log: RecordedLog;
  readonly clock: HostClock;
  readonly database: MemoryDatabase;
  /** Addresses its transport listens on. */
  addresses: readonly string[];
  readonly config: () => ClusterConfig;
}

const emptyStore = {
  find: () => undefined,
  findDigest: () => undefined,
  inventory: () => [],
  isSuspect: () => false,
} as unknown as Parameters<typeof createCluster>[0]["store"];

/** The first node fact that a member's daemon publishes. */
const createFact = (name: string): Entry<"node"> => ({
  owner: name,
  kind: "node",
  id: name,
  version: 1,
  value: {
    node_id: name,
    node_ip: "",
    address: "",
    instance_type: "cubebox",
    version: "0.0.0",
    started_at: "",
    healthy: true,
    drained: false,
    ...driverFields("rootfs"),
    driver_detail: "",
    guest_image_version: "",
    agent_version: "",
    kernel_version: "",
    versions_extra: {},
    cpu_count: 1,
    memory_bytes: 0,
    storage: storageFrom({ total_bytes: 1, used_bytes: 0, volume_count: 0, snapshot_count: 0 }, 0, {
      warn: 70,
      reject: 85,
      deleteOnly: 95,
    }),
  },
});

export class MemberNet extends Net {
  readonly members: Member[] = [];
  #uuids = 0;

  constructor() {
    super();
    // The catalogs' writers need turns of the event loop.
    this.line.settle = async () => {
      for (let turn = 0; turn < 12; turn++) await new Promise((next) => setImmediate(next));
    };
  }

  /** Creates a host that is not in a cluster. Its peer id is `p` and its identity. */
  async host(name: string, database = memoryDatabase(), identity = name): Promise<Member> {
    const { transport, clock, random: chance } = hostDeps(this, identity, [identity]);
    // A node must draw different ids after each restart.
    const random = { ...chance, uuid: () => `${++this.#uuids}-${name}` };
    const log = recordedLog();
    const openDatabase = async () => database;
    const catalog = await openCatalog({ dir: "unused", log, clock, openDatabase });
    const cluster = createCluster({
      nodeId: name,
      catalog,
      clock,
      random,
      log,
      sessionTermMs: 2_000,
      store: emptyStore,
      presharedKey: () => "ab".repeat(32),
      uploadLimitBps: 0,
      onForgotten: () => undefined,
      publishHolding: async () => undefined,
    });
    const member: Member = {
      name,
      identity,
      catalog,
      cluster,
      clock,
      log,
      database,
      addresses: [`/ip4/10.0.0.${name.charCodeAt(0)}/tcp/7331`],
      config() {
        const config = cluster.members.config();
        if (config === undefined) throw new Error(`${name} is not in a cluster`);
        return config;
      },
    };
    cluster.attach({ ...transport, addresses: () => member.addresses });
    this.members.push(member);
    return member;
  }

  /** Lets the network's time pass until `work` is done, and returns its result. */
  async run<T>(work: Promise<T>, maxMs = 30_000): Promise<T> {
    let isOver = false;
    work.finally(() => (isOver = true)).catch(() => undefined);
    for (let ms = 0; ms < maxMs && !isOver; ms += 50) await this.line.run(50);
    if (!isOver) throw new Error(`the work did not end within ${maxMs} ms`);
    return work;
  }

  async until(what: string, predicate: () => boolean, maxMs = 60_000): Promise<void> {
    for (let ms = 0; !predicate(); ms += 100) {
      if (ms > maxMs) throw new Error(`waited ${maxMs} ms in vain for ${what}`);
      await this.line.run(100);
    }
  }

  async start({ name, cluster, catalog }: Member): Promise<void> {
    await this.run(cluster.start());
    await catalog.merge([createFact(name)]);
  }

  /** Creates the first member of a new cluster. */
  async found(name: string): Promise<Member> {
    const member = await this.host(name);
    const self = { nodeId: name, peerId: `p${name}`, addresses: member.addresses };
    await this.run(member.cluster.admission.bootstrap({ ...self, clusterId: "c1" }));
    await this.start(member);
    return member;
  }

  /**
   * Has the cluster admit a node that wants to join. `enter` makes the node act on the response.
   */
  async admit(at: Member, name: string, identity = name) {
    const { token } = await this.run(
      at.cluster.admission.createToken({ ttlSeconds: 600, uses: 1 }),
    );
    const member = await this.host(name, memoryDatabase(), identity);
    const self = { nodeId: name, peerId: `p${identity}`, addresses: member.addresses };
    const entry = await this.run(member.cluster.admission.join(token, self));
    const enter = async () => {
      await member.catalog.merge([entry]);
      await this.start(member);
    };
    return { member, enter };
  }

  async join(at: Member, name: string, identity = name): Promise<Member> {
    const { member, enter } = await this.admit(at, name, identity);
    await enter();
    return member;
  }

  /** Ends a member's process; its database remains. */
  async halt(member: Member): Promise<void> {
    await this.run(member.cluster.stop());
    await member.catalog.close();
    this.down.add(`p${member.identity}`);
    this.members.splice(this.members.indexOf(member), 1);
  }

  /** Starts the member in a new process, on its own disk or another one. */
  async again({ name, identity, database }: Member, disk = database): Promise<Member> {
    this.down.delete(`p${identity}`);
    const member = await this.host(name, disk, identity);
    await this.start(member);
    return member;
  }

  async stop(): Promise<void> {
    for (const { cluster } of this.members) await this.run(cluster.stop());
  }
}
