/** A simulated member: the real code over a simulated host, disk and network. */
import {
  CLUSTER,
  CONFIG_ID,
  type Catalog,
  type ClusterConfig,
  type Entry,
} from "../../src/domain/index.ts";
import { createElections } from "../../src/gossip/leaders/leaders.ts";
import { createMembers } from "../../src/gossip/members/members.ts";
import type { Elections, Liveness, Registers, Transport } from "../../src/gossip/ports/ports.ts";
import { createRegisters } from "../../src/gossip/registers/registers.ts";
import { createReplication } from "../../src/gossip/sync/index.ts";
import { Disk, openSimulatedCatalog, type OnMerge } from "./disk.ts";
import { Host, Network, toPeerId, type World } from "./world.ts";

const AT = "2026-01-01T00:00:00.000Z";
const TERM_MS = 2_000;
/** Longer than any message takes, even if a host was stopped meanwhile. */
const PURGE = { ageMs: 18_000, roundMs: 3_000 };

export function createConfig(names: readonly string[], voters: readonly string[]): ClusterConfig {
  const members = names.map((node_id) => [
    node_id,
    { node_id, peer_id: toPeerId(node_id), addresses: [], joined_at: AT, drained: false },
  ]);
  return {
    cluster_id: "sim",
    created_at: AT,
    members: Object.fromEntries(members) as ClusterConfig["members"],
    voters: { number: 1, nodes: [...voters], previous: [] },
    removed: {},
    tokens: {},
  };
}

/** State of one incarnation of the process, dropped as a whole by a crash. */
export interface Incarnation {
  readonly catalog: Catalog;
  readonly transport: Transport;
  readonly registers: Registers;
  readonly elections: Elections;
}

export class SimNode {
  readonly host: Host;
  readonly disk = new Disk();
  protected readonly network: Network;
  protected readonly onMerge: OnMerge;
  readonly #peers: () => readonly SimNode[];
  incarnation: Incarnation | undefined;
  termMs = TERM_MS;

  constructor(
    world: World,
    network: Network,
    name: string,
    config: ClusterConfig,
    onMerge: OnMerge,
    peers: () => readonly SimNode[],
  ) {
    this.host = new Host(world, name);
    this.network = network;
    this.onMerge = onMerge;
    this.#peers = peers;
    const entry = { owner: CLUSTER, kind: "cluster", id: CONFIG_ID, version: 1, value: config };
    this.disk.rows.entries.set(`cluster\0${CONFIG_ID}\0${CLUSTER}`, {
      entry: entry as Entry,
      sequence: ++this.disk.sequence,
    });
  }

  get name(): string {
    return this.host.name;
  }

  /** @param begin starts the node's own work for this incarnation */
  async start(begin: (node: SimNode, incarnation: Incarnation) => void): Promise<void> {
    const { host } = this;
    host.up = true;
    const catalog = openSimulatedCatalog(host, this.disk, this.onMerge);
    const members = createMembers(catalog, host.name);
    const transport = this.network.transport(host);
    const clock = host.clock();
    const deps = { catalog, members, transport, clock, random: host.random(), log: host.log() };
    const liveness = this.#liveness();
    const registers = createRegisters({ ...deps, liveness });
    registers.restored.onChange((voter, isRestored) => {
      if (isRestored && voter === host.name) host.world.count("older copies found");
    });
    const elections = createElections({ ...deps, registers, liveness, termMs: this.termMs });
    const replication = createReplication({ ...deps, registers, liveness, purge: PURGE });
    const incarnation = { catalog, transport, registers, elections };
    this.incarnation = incarnation;
    const started = host.incarnation;
    await registers.start();
    if (host.incarnation !== started) return;
    elections.start();
    replication.start();
    begin(this, incarnation);
  }

  crash(): void {
    this.host.crash();
    this.incarnation = undefined;
  }

  /**
   * An opinion about other nodes that is often late and sometimes wrong, like a failure detector's.
   */
  #liveness(): Liveness {
    const { host } = this;
    const isUp = (name: string) => {
      const other = this.#peers().find((node) => node.name === name);
      if (other === undefined || name === host.name) return true;
      return other.host.up && other.host.pausedUntil < host.world.now + 3_000;
    };
    return {
      getState: (name) => (isUp(name) ? "alive" : "dead"),
      since: () => 0,
      isUp,
      onChange: () => () => undefined,
      isLinkBroken: () => false,
      carry: () => undefined,
    };
  }
}
