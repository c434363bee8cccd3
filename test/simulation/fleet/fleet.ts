/** The hosts of a group that a cloud provider starts and ends, and the passing of time. */
import { majoritySize, type ClusterConfig } from "../../../src/domain/index.ts";
import type { Simulation } from "../simulation.ts";
import type { World } from "../world.ts";
import { FleetNetwork } from "./connections.ts";
import { FleetNode } from "./node.ts";

export const DAY_MS = 24 * 3_600_000;
export const REMOVE_AFTER_MS = 20_000;
const POLL_MS = 250;

export class Fleet {
  readonly world: World;
  readonly network: FleetNetwork;
  /** The setting for spot instances. */
  readonly acceptsSandboxLoss: boolean;
  /** The hosts that run and can be reached, oldest first. */
  working: readonly FleetNode[] = [];
  /** The time of the latest loss of each host. */
  readonly lostAt = new Map<string, number>();
  /** The time of the latest return of each host. */
  readonly returnedAt = new Map<string, number>();
  readonly #sim: Simulation;

  constructor(sim: Simulation, acceptsSandboxLoss: boolean) {
    this.#sim = sim;
    this.world = sim.world;
    this.network = new FleetNetwork(sim.world);
    this.acceptsSandboxLoss = acceptsSandboxLoss;
  }

  /** The configuration as the oldest working host knows it. */
  get config(): ClusterConfig {
    return this.working[0]!.running.state.members.config()!;
  }

  findWorking(name: string): FleetNode | undefined {
    return this.working.find((node) => node.name === name);
  }

  isAtBrokenLink({ host }: FleetNode): boolean {
    return this.network.brokenLink.includes(host);
  }

  /** Starts empty hosts, and waits until they are members. */
  async add(count: number): Promise<void> {
    const flags = {
      cluster_secret_file: "/secret",
      peers: ["fleet.sim"],
      bootstrap_expect: 3,
      remove_absent_after: `${REMOVE_AFTER_MS}ms`,
      durable_repair_after: "10s",
      on_demand_repair_after: "10s",
      ...(this.acceptsSandboxLoss && { accept_sandbox_loss: true }),
    };
    const listPeers = () => this.working.map(({ address }) => address);
    for (let added = 0; added < count; added++) {
      const node = new FleetNode(this.#sim, this.#sim.nodes.length + 1, {
        network: this.network,
        listPeers,
        flags,
      });
      this.#sim.nodes.push(node);
      this.working = [...this.working, node];
      this.#sim.boot(node);
      this.world.count("hosts added");
    }
    await this.awaitAgreement();
  }

  /** The host says no goodbye. An isolated host keeps running with its guests. */
  lose(node: FleetNode, how: "switched off" | "isolated"): void {
    this.world.note(`${node.name} is ${how}`);
    this.world.count(`hosts ${how}`);
    this.lostAt.set(node.name, this.world.now);
    this.working = this.working.filter((other) => other !== node);
    if (this.isAtBrokenLink(node)) this.network.brokenLink = [];
    if (how === "isolated") return void this.network.isolated.add(node.host);
    node.crash();
    node.machine.powerOff();
  }

  async bringBack(node: FleetNode): Promise<void> {
    this.world.note(`${node.name} returns`);
    this.world.count(
      node.name in this.config.members ? "returns of members" : "returns after a removal",
    );
    this.returnedAt.set(node.name, this.world.now);
    this.working = [...this.working, node];
    this.reconnect(node);
    await this.awaitAgreement();
  }

  /** Ends the host's outage, without counting on the host. */
  reconnect(node: FleetNode): void {
    if (!this.network.isolated.delete(node.host)) this.#sim.boot(node);
  }

  /** Waits until each working host is a member, and knows which hosts work. */
  awaitAgreement(): Promise<void> {
    return this.waitFor(180_000, () => {
      for (const { name, daemon } of this.working) {
        if (daemon === undefined) return `${name} does not start`;
        const { formation, members, liveness, nodes } = daemon.state;
        const obstacle = formation.waitingFor();
        if (obstacle !== undefined) return `${name} waits for ${obstacle}`;
        const missing = this.working.find(
          (one) => !members.has(one.name) || nodes.get(one.name)?.healthy !== true,
        );
        if (missing !== undefined) return `${missing.name} is no healthy member for ${name}`;
        const dead = members.others().find((one) => liveness.isUp(one) && !this.findWorking(one));
        if (dead !== undefined) return `${name} thinks that ${dead} is up`;
      }
      return undefined;
    });
  }

  /** Says why the loss of one more host could cost the quorum. */
  findQuorumRisk(): string | undefined {
    const { nodes } = this.config.voters;
    const up = nodes.filter((name) => this.findWorking(name));
    if (up.length === nodes.length && up.length > majoritySize(nodes.length)) return undefined;
    return `the voters are ${nodes.join(", ")}, of which ${up.length} work, in a group of ${this.working.length}`;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.after(ms, resolve));
  }

  /** @throws Error with the obstacle that is left at the time limit */
  async waitFor(limitMs: number, findObstacle: () => string | undefined): Promise<void> {
    for (let waitedMs = 0; ; waitedMs += POLL_MS) {
      const obstacle = findObstacle();
      if (obstacle === undefined) return;
      if (waitedMs >= limitMs) throw new Error(`after ${limitMs / 1_000} s, ${obstacle}`);
      await this.sleep(POLL_MS);
    }
  }
}
