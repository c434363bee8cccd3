/**
 * A host that starts with an empty disk and a cluster secret. It runs all protocols of a member,
 * with the real failure detector. Only `cluster.json` and the identity's file are simulated.
 */
import { createHash } from "node:crypto";
import { createFacts } from "../../../src/daemon/control/records/records.ts";
import { CLUSTER, CONFIG_ID, type ClusterConfig, type Entry } from "../../../src/domain/index.ts";
import type { MembershipActions, ResolvedPeers } from "../../../src/gossip/formation/ports.ts";
import {
  createCluster,
  createFormation,
  decodeJoinToken,
  type Cluster,
  type ClusterOptions,
} from "../../../src/gossip/index.ts";
import { aNode } from "../../support/fake-http-service.ts";
import { openSimulatedCatalog } from "../disk.ts";
import { SimNode, type Incarnation } from "../node.ts";
import type { Simulation } from "../simulation.ts";
import type { Endpoint, Links } from "./links.ts";

const CONFIG = { owner: CLUSTER, kind: "cluster", id: CONFIG_ID } as const;
const sha256Hex = (text: string) => createHash("sha256").update(text).digest("hex");

export interface Settings {
  readonly links: Links;
  readonly bootstrapExpect: number;
  readonly resolve: () => ResolvedPeers;
}

export class FormingNode extends SimNode {
  readonly #sim: Simulation;
  readonly #settings: Settings;
  #disks = 0;
  #addresses = 0;
  /** The configuration with which this node was admitted, until its catalog has stored it. */
  #admission: Entry<"cluster"> | undefined;
  #identity: { readonly clusterId: string; readonly peerId: string } | undefined;
  cluster: Cluster | undefined;
  waitingFor: () => string | undefined = () => "its start";

  constructor(sim: Simulation, name: string, config: ClusterConfig, settings: Settings) {
    // Two clusters in succession may use the same version for different values.
    super(
      sim.world,
      sim.network,
      name,
      config,
      () => undefined,
      () => [],
    );
    this.#sim = sim;
    this.#settings = settings;
    this.loseDisk();
  }

  get address(): string {
    return `/ip4/10.0.${this.#addresses}.${this.name.charCodeAt(0)}/tcp/7331`;
  }

  /** The cluster's configuration as a start from this disk would find it. */
  get stored(): Entry<"cluster"> | undefined {
    return (this.disk.entry(CONFIG) as Entry<"cluster"> | undefined) ?? this.#admission;
  }

  get peerId(): string | undefined {
    return this.#identity?.peerId;
  }

  /** Call this while the host is down. */
  loseDisk(): void {
    this.disk.putBack({ rows: { entries: new Map(), local: new Map() }, sequence: 0 });
    this.#disks++;
    this.#admission = undefined;
    this.#identity = undefined;
  }

  /** Call this while the host is down. */
  changeAddress(): void {
    this.#addresses++;
  }

  override async start(begin: (node: SimNode, incarnation: Incarnation) => void): Promise<void> {
    const { host, name: nodeId } = this;
    const { links, bootstrapExpect, resolve } = this.#settings;
    host.up = true;
    const endpoint = links.open(host, this.address);
    if (this.#admission !== undefined) this.disk.forgetReplicated();
    const catalog = openSimulatedCatalog(host, this.disk, this.onMerge);
    if (this.#admission !== undefined) await catalog.merge([this.#admission]);
    this.#admission = undefined;
    const deps = { nodeId, catalog, clock: host.clock(), random: host.random(), log: host.log() };
    const facts = createFacts(catalog, deps.clock, nodeId);
    const cluster = createCluster({
      ...deps,
      sessionTermMs: this.termMs,
      // This scenario has no artifacts.
      store: {} as ClusterOptions["store"],
      publishHolding: async () => undefined,
      presharedKey: () => "0".repeat(64),
      uploadLimitBps: 0,
      onForgotten: (entry) => void facts.restate(entry).catch(() => undefined),
    });
    if (this.stored !== undefined) cluster.attach(links.transport(endpoint, this.peerId ?? ""));
    const formation = createFormation({
      ...deps,
      catalogId: `${nodeId}-${this.#disks}`,
      bootstrapExpect,
      hasLeft: false,
      discovery: links.discovery(endpoint, resolve),
      actions: this.#actions(cluster, endpoint),
      cluster,
    });
    await cluster.start();
    await formation.start();
    const publish = () => {
      const p2p_addresses = [...cluster.unpublishedAddresses()];
      facts.put("node", nodeId, aNode({ node_id: nodeId, p2p_addresses })).catch(() => {
        deps.clock.after(1_000, publish);
      });
    };
    publish();
    this.cluster = cluster;
    this.waitingFor = () => formation.waitingFor();
    this.incarnation = { ...cluster, catalog };
    begin(this, this.incarnation);
  }

  override crash(): void {
    super.crash();
    this.cluster = undefined;
  }

  #actions(cluster: Cluster, endpoint: Endpoint): MembershipActions {
    const { world } = this.host;
    const connect = (clusterId: string) => {
      if (this.#identity?.clusterId !== clusterId) {
        this.#identity = { clusterId, peerId: `${this.name}${world.chance.below(1e9)}` };
      }
      const { peerId } = this.#identity;
      cluster.attach(this.#settings.links.transport(endpoint, peerId));
      return { nodeId: this.name, peerId, addresses: [endpoint.address] };
    };
    const writeFile = () => this.host.clock().sleep(world.chance.between(1, 200));
    return {
      hasRecords: () => false,
      found: async () => {
        const clusterId = this.host.random().uuid();
        await writeFile();
        try {
          await cluster.admission.bootstrap({ clusterId, ...connect(clusterId) });
        } catch (error) {
          await cluster.transport.detach();
          throw error;
        }
        world.count("clusters founded");
      },
      issueToken: async () =>
        (await cluster.admission.createToken({ ttlSeconds: 300, uses: 1 })).token,
      join: async (token) => {
        const self = connect(decodeJoinToken(token, sha256Hex).cluster_id);
        try {
          const admission = await cluster.admission.join(token, self);
          await writeFile();
          this.#admission = admission;
        } finally {
          await cluster.transport.detach();
        }
        world.count("joins");
        this.host.later(50, () => {
          this.crash();
          this.#sim.boot(this);
        });
      },
      replaceMember: async (nodeId) => {
        await cluster.removeDownMember(nodeId);
        world.count("members replaced");
      },
    };
  }
}
