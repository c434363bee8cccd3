/**
 * The scenarios `fleet3` to `fleet20`: each day, a group of whole daemons loses a working host
 * without a goodbye, and gets an empty one. No operator helps, and the faults never end.
 */
import { LIMITS, errorText, isAppError } from "../../../src/domain/index.ts";
import { NO_FAULTS, type Scenario, type Simulation } from "../simulation.ts";
import { LATE_TIMER_MS } from "../world.ts";
import { Client } from "./client.ts";
import { DAY_MS, Fleet, REMOVE_AFTER_MS } from "./fleet.ts";
import type { FleetNode } from "./node.ts";
import { Requests } from "./requests.ts";
import { RowCheck } from "./rows.ts";

/** What a host has done in its last moments may be unknown to the others. */
const SPREAD_MS = 2_000;
/** Two hosts cannot lose one and keep a majority. */
const MIN_HOSTS = 3;
/** Periodic work runs once after each skip. */
const SKIPS_PER_NIGHT = 3;

class Replacements {
  readonly #fleet: Fleet;
  readonly #requests: Requests;
  readonly #client: Client;
  readonly #rows: RowCheck;
  readonly #size: number;
  /** If true, the first lost host has the only copy of a volume, and stays a member for good. */
  readonly #keepsDeadMember: boolean;
  /** The day of each host's return. */
  readonly #returns = new Map<FleetNode, number>();

  constructor(sim: Simulation, size: number) {
    // Any four consecutive seeds have all combinations.
    this.#fleet = new Fleet(sim, sim.seed % 2 === 0);
    this.#keepsDeadMember = sim.seed % 4 >= 2;
    this.#requests = new Requests(this.#fleet);
    this.#client = new Client(this.#fleet, this.#requests);
    this.#rows = new RowCheck(this.#fleet);
    this.#size = size;
  }

  async run(days: number): Promise<void> {
    await this.#fleet.add(this.#size);
    await this.#awaitRepairs();
    await this.#client.createProject();
    await this.#client.buildTemplate(0);
    for (let day = 1; day <= days; day++) {
      this.#fleet.world.note(`day ${day}`);
      await this.#passDay(day).catch((error: unknown) => {
        throw new Error(`day ${day}: ${errorText(error)}`);
      });
      this.#fleet.world.count("days");
    }
  }

  async #passDay(day: number): Promise<void> {
    const [fleet, client] = [this.#fleet, this.#client];
    const { chance } = fleet.world;
    const wanted = Math.max(MIN_HOSTS, this.#size + chance.pick([-1, 0, 0, 0, 0, 1]));
    do {
      await this.#loseHost(day);
      if (day % 14 === 2 && fleet.network.brokenLink.length === 0)
        await this.#leaveBesideDeadHost();
      await client.deleteSome(0.25);
      await client.check();
      if (day % 3 === 0) await client.buildTemplate(day);
      await client.startAnywhere();
      await fleet.add(wanted - fleet.working.length);
      await client.awaitReplicas();
      await this.#awaitRepairs();
    } while (fleet.working.length > wanted);
    if (wanted !== this.#size) fleet.world.count("days with another size");
    await client.deleteUnusedTemplates();
    await this.#passNight(day);
    await client.check();
    await client.create(chance.pick(fleet.working));
    await this.#bringBackHosts(day);
    if (fleet.network.brokenLink.length === 0 && chance.happens(0.15)) await this.#breakLink();
    this.#rows.check();
  }

  async #loseHost(day: number): Promise<void> {
    const [fleet, client] = [this.#fleet, this.#client];
    const { chance } = fleet.world;
    const victim = this.#chooseVictim();
    const staysDead = this.#keepsDeadMember && !client.hasArchive;
    if (staysDead) await client.createArchive(victim);
    await client.create(victim);
    await fleet.sleep(SPREAD_MS);
    await fleet.waitFor(120_000, () => this.#findMissingCopy());
    const returns = !staysDead && chance.happens(0.3);
    if (returns) this.#returns.set(victim, day + chance.pick([0, 1, 3, 5, 9]));
    fleet.lose(victim, returns && chance.happens(0.5) ? "isolated" : "switched off");
    client.noteLoss(victim);
    this.#requests.isLossUnnoticed = true;
    await client.startLocal(chance.pick(fleet.working));
    await fleet.awaitAgreement();
    this.#requests.isLossUnnoticed = false;
  }

  /** The leave may be refused, but must not cost the quorum either way. */
  async #leaveBesideDeadHost(): Promise<void> {
    const fleet = this.#fleet;
    await this.#client.deleteSome(1);
    const at = fleet.working.findLast(({ name }) => fleet.config.voters.nodes.includes(name))!;
    const result = await this.#requests.attempt(
      "leave",
      ({ services, context }) => services.cluster.leave({}, context),
      { at, allowed: ["no_quorum"] },
    );
    fleet.world.count(isAppError(result) ? "leaves refused" : "leaves");
    if (isAppError(result)) return;
    fleet.lose(at, "switched off");
    await fleet.awaitAgreement();
  }

  #chooseVictim(): FleetNode {
    const fleet = this.#fleet;
    const { chance } = fleet.world;
    const ends = fleet.working.filter((node) => fleet.isAtBrokenLink(node));
    // Three voters have no majority with both a dead voter and a broken link.
    if (ends.length > 0 && (fleet.working.length < 6 || chance.happens(0.2)))
      return chance.pick(ends);
    // The oldest host is mostly spared, so that rows can pile up on its disk.
    const candidates = fleet.working.slice(chance.happens(0.2) ? 0 : 1);
    const voters = candidates.filter(({ name }) => fleet.config.voters.nodes.includes(name));
    return chance.pick(chance.happens(0.5) ? voters : candidates);
  }

  /** Hosts are lost one at a time: the cluster gets its documented time to repair itself. */
  async #awaitRepairs(): Promise<void> {
    const fleet = this.#fleet;
    await fleet.waitFor(
      REMOVE_AFTER_MS + 120_000,
      () => this.#findMissingCopy() ?? this.#findNeedlessMember(),
    );
    await fleet.waitFor(LIMITS.voterReplacedAfterMs + 60_000, () => fleet.findQuorumRisk());
  }

  #findNeedlessMember(): string | undefined {
    const name = Object.keys(this.#fleet.config.members).find(
      (one) => !this.#fleet.findWorking(one) && !this.#client.needs(one),
    );
    return name && `${name} is dead, has nothing of use, and is still a member`;
  }

  #findMissingCopy(): string | undefined {
    const fleet = this.#fleet;
    for (const [id, { node_id, saved }] of fleet.working[0]!.running.state.inventory.saved.list()) {
      const hosts = [...new Set([node_id, ...saved.holders])];
      if (
        saved.is_current &&
        fleet.findWorking(node_id) &&
        hosts.filter((name) => fleet.findWorking(name)).length >= 2
      )
        continue;
      return `${id} lacks a current copy on a second working host: it is on ${hosts.join(", ")}`;
    }
    return undefined;
  }

  /** Skipped time does not count as an outage, so the night begins when the cluster has noted each. */
  #findUnrecordedOutage(): string | undefined {
    const fleet = this.#fleet;
    const now = fleet.working[0]!.host.clock().now();
    for (const { node_id, down_since, suspended_at } of Object.values(fleet.config.members)) {
      if (fleet.findWorking(node_id) || suspended_at !== undefined) continue;
      if (down_since === undefined) return `the outage of ${node_id} is not recorded`;
      if (now - Date.parse(down_since) > LIMITS.tombstoneAgeMs)
        return `${node_id} is not suspended`;
    }
    return undefined;
  }

  async #passNight(day: number): Promise<void> {
    const fleet = this.#fleet;
    await fleet.sleep(SPREAD_MS);
    await fleet.waitFor(120_000, () => this.#findUnrecordedOutage());
    for (let left = SKIPS_PER_NIGHT; left > 0; left--) {
      fleet.world.skip((day * DAY_MS - fleet.world.now) / left);
      await fleet.sleep(LATE_TIMER_MS + SPREAD_MS);
    }
    this.#client.noteTimeouts();
  }

  async #bringBackHosts(day: number): Promise<void> {
    const [fleet, client] = [this.#fleet, this.#client];
    for (const [node, due] of this.#returns) {
      if (due > day) continue;
      this.#returns.delete(node);
      if (!(await this.#reconnect(node))) {
        await this.#checkStaysOut(node);
        continue;
      }
      await fleet.waitFor(60_000, () => client.findUndeleted());
      await client.awaitReplicas();
      await client.check();
      await this.#awaitRepairs();
    }
  }

  /** @returns whether the host is a member again. An overdue host may be excluded while it connects */
  async #reconnect(node: FleetNode): Promise<boolean> {
    const fleet = this.#fleet;
    if (this.#isExcluded(node)) {
      fleet.reconnect(node);
      return false;
    }
    try {
      await fleet.bringBack(node);
      return true;
    } catch (error) {
      if (!this.#isExcluded(node)) throw error;
      fleet.working = fleet.working.filter((other) => other !== node);
      return false;
    }
  }

  /** The cluster remembers deletions for a removed host only for a limited time. */
  #isExcluded({ name }: FleetNode): boolean {
    const { config, world, lostAt } = this.#fleet;
    const isInvited = Object.keys(config.absent ?? {}).some(
      (peer) => config.removed[peer]?.node_id === name,
    );
    return (
      world.now - lostAt.get(name)! > LIMITS.deletionKeptMs &&
      !(name in config.members) &&
      !isInvited
    );
  }

  async #checkStaysOut(node: FleetNode): Promise<void> {
    const fleet = this.#fleet;
    await fleet.waitFor(120_000, () =>
      node.daemon?.state.cluster.warnings.list().some(({ code }) => code === "node_removed")
        ? undefined
        : `${node.name} does not learn of its removal`,
    );
    await fleet.sleep(SPREAD_MS);
    await this.#client.check();
    fleet.world.count("returns that came too late");
    node.crash();
  }

  /** The link stays broken until one of its hosts is lost. */
  async #breakLink(): Promise<void> {
    const { world, working, network } = this.#fleet;
    const one = world.chance.pick(working.slice(1));
    const other = world.chance.pick(working.slice(1).filter((node) => node !== one));
    network.brokenLink = [one.host, other.host];
    world.note(`the link between ${one.name} and ${other.name} breaks`);
    world.count("broken links");
    await this.#client.create(one);
    await this.#client.check();
  }
}

export const createFleetScenario = (size: number, days: number): Scenario => ({
  members: 0,
  voters: () => [],
  // A node whose clock is far off cannot join, and a month of drift would put every clock far off.
  faults: () => ({ ...NO_FAULTS, skewMs: 1_000 }),
  runMs: 0,
  calmMs: 0,
  work: () => undefined,
  script(sim) {
    sim.world.hasValidUuids = true;
    return new Replacements(sim, size).run(days);
  },
});
