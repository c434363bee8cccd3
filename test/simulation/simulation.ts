/** Runs one seed: nodes, random faults, and the conditions that must hold after every step. */
import {
  ENTRY_SCHEMAS,
  errorText,
  type ClusterConfig,
  type Entry,
} from "../../src/domain/index.ts";
import type { Leadership } from "../../src/gossip/ports/ports.ts";
import { SimNode, createConfig, type Incarnation } from "./node.ts";
import { Network, World, settle, type Faults } from "./world.ts";

export class Violation extends Error {}

export const NAMES = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
const RUN_MS = 40_000;
/** Time after the last fault within which everything must settle. */
const CALM_MS = 40_000;

export interface Outcome {
  readonly counts: Readonly<Record<string, number>>;
  readonly traceHash: number;
  readonly trace: readonly string[];
  readonly violation?: string;
}

export type Work = (sim: Simulation, node: SimNode, incarnation: Incarnation) => void;

export interface Scenario {
  readonly members: number | ((world: { next(): number }) => number);
  voters(world: World): readonly string[];
  readonly faults: (world: { next(): number }) => Partial<Faults>;
  /** Kind of the members. By default only the cluster's protocols run, without a daemon. */
  readonly node?: (sim: Simulation, name: string, config: ClusterConfig) => SimNode;
  readonly work: Work;
  /** Duration of the faults. */
  readonly runMs?: number;
  /** Time from the last fault until everything has settled. */
  readonly calmMs?: number;
  /** A failed start is repeated, as by a supervisor. */
  readonly restarts?: boolean;
  /** Called for every entry that a node has merged. */
  hear?(sim: Simulation, at: string, entry: Entry): void;
  /** Additional events besides the faults, once per run. */
  start?(sim: Simulation): void;
  /** Causes faults and checks their effects step by step. The run lasts until the script ends. */
  script?(sim: Simulation): Promise<void>;
  check?(sim: Simulation): void;
  /** Ends the faults that the scenario itself causes. */
  calm?(sim: Simulation): void;
  end?(sim: Simulation): Promise<void>;
}

/** Knowledge of a register's only writer; empty while the outcome of an update is unknown. */
export type Known = { readonly live: boolean } | "unknown";

export class Simulation {
  readonly world: World;
  readonly network: Network;
  readonly nodes: SimNode[];
  readonly scenario: Scenario;
  readonly seed: number;
  /** Tokens of acknowledged updates, by register. */
  readonly acknowledged = new Map<string, string[]>();
  /** Leader of a template in each epoch. */
  readonly epochs = new Map<string, string>();
  readonly leaderships = new Map<SimNode, Leadership[]>();
  readonly known = new Map<string, Known>();
  readonly #versions = new Map<string, Entry>();
  readonly #seen = new Map<string, number>();
  broken = "";
  calm = false;

  constructor(scenario: Scenario, seed: number) {
    const draw = new World(seed ^ 0x5bd1e995, NO_FAULTS).chance;
    const faults = { ...drawFaults(draw), ...scenario.faults(draw) };
    this.scenario = scenario;
    this.seed = seed;
    this.world = new World(seed, faults);
    this.network = new Network(this.world);
    const { members } = scenario;
    const names = NAMES.slice(0, typeof members === "number" ? members : members(draw));
    const config = createConfig(names, scenario.voters(this.world));
    this.nodes = names.map(
      (name) =>
        scenario.node?.(this, name, config) ??
        new SimNode(this.world, this.network, name, config, this.onMerge, () => this.nodes),
    );
  }

  /** For the nodes' catalogs. */
  readonly onMerge = (at: string, entry: Entry): void => {
    this.#checkMerge(at, entry);
    this.scenario.hear?.(this, at, entry);
  };

  fail(what: string): void {
    if (this.broken === "") this.broken = what;
    this.world.note(`VIOLATION ${what}`);
  }

  async run(): Promise<Outcome> {
    for (const node of this.nodes) this.boot(node);
    // A node's first timer fires after some turns.
    await settle();
    this.#faults();
    this.scenario.start?.(this);
    const check = () => {
      if (this.broken === "") this.scenario.check?.(this);
      if (this.broken !== "") throw new Violation(this.broken);
    };
    const { runMs = RUN_MS, calmMs = CALM_MS } = this.scenario;
    try {
      await this.#runScript(check);
      await this.world.runUntil(runMs, check);
      this.calm = true;
      this.network.calm = true;
      this.scenario.calm?.(this);
      this.network.heal();
      for (const node of this.nodes) {
        node.disk.fullUntil = 0;
        node.host.wake();
        if (!node.host.up && this.scenario.script === undefined) this.boot(node);
      }
      await this.world.runUntil(runMs + calmMs, check);
      const ended = this.scenario.end?.(this) ?? Promise.resolve();
      let isOver = false;
      void ended.finally(() => (isOver = true)).catch(() => undefined);
      for (let turn = 0; turn < 400 && !isOver; turn++) {
        await this.world.runUntil(this.world.now + 500, check);
      }
      if (!isOver) this.fail("the final check did not end: no quorum, or no rest");
      else await ended.catch((error: unknown) => this.fail(String(error)));
      check();
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
    }
    const { counts, traceHash, trace } = this.world;
    if ((counts["older copies found"] ?? 0) > 0 && counts["copies put back"] === undefined) {
      this.fail("a disk was taken for an older copy of itself");
    }
    // No scenario runs two daemons with one identity.
    if (counts["reports of a copied identity"] !== undefined) {
      this.fail("a restarted daemon was taken for a copy");
    }
    const outcome = { counts, traceHash, trace };
    return this.broken === "" ? outcome : { ...outcome, violation: this.broken };
  }

  async #runScript(check: () => void): Promise<void> {
    if (this.scenario.script === undefined) return;
    let isOver = false;
    void this.scenario
      .script(this)
      .catch((error: unknown) => this.fail(errorText(error)))
      .finally(() => (isOver = true));
    await settle();
    while (!isOver) await this.world.runUntil(this.world.now + 500, check);
  }

  /** Repeats while the node lives and the faults last. */
  every(node: SimNode, meanMs: number, work: () => Promise<void>): void {
    const again = () => {
      if (this.calm) return;
      node.host.later(this.world.chance.between(0.2, 1.8) * meanMs, () => {
        work().then(again, again);
      });
    };
    again();
  }

  acknowledge(register: string, token: string): void {
    const tokens = this.acknowledged.get(register) ?? [];
    tokens.push(token);
    this.acknowledged.set(register, tokens);
    this.world.count("acknowledged");
  }

  /** Takes a node down for longer than tombstones are kept, and deletes some of its entries. */
  away(node: SimNode, fromMs: number, untilMs: number): void {
    this.world.after(fromMs, () => {
      if (!node.host.up) return;
      node.crash();
      this.world.count("long absences");
      this.world.after(untilMs - fromMs, () => {
        if (!node.host.up) this.boot(node);
      });
    });
  }

  boot(node: SimNode): void {
    node
      .start((started, incarnation) => this.scenario.work(this, started, incarnation))
      .catch((error: unknown) => {
        this.world.note(`${node.name} did not start: ${String(error)}`);
        if (this.scenario.restarts === true) this.kill(node, 1_000, 3_000);
      });
  }

  /** Ends the process at once, and restarts it after a while. */
  kill(node: SimNode, lowMs: number, highMs: number): void {
    node.crash();
    this.world.after(this.world.chance.between(lowMs, highMs), () => {
      if (!node.host.up) this.boot(node);
    });
  }

  /**
   * Checks that versions never fork, entries never go back on a node, and all values can be stored.
   */
  #checkMerge(at: string, entry: Entry): void {
    const key = `${entry.kind}/${entry.id}/${entry.owner}`;
    const versionKey = `${key}@${entry.version}`;
    const known = this.#versions.get(versionKey) ?? entry;
    if (!this.#versions.has(versionKey) && entry.value !== undefined) {
      const { error } = ENTRY_SCHEMAS[entry.kind].safeParse(entry.value);
      if (error !== undefined) this.fail(`${key} cannot be stored: ${error.message}`);
    }
    this.#versions.set(versionKey, known);
    if (!isSame(known.value, entry.value)) {
      const both = `${JSON.stringify(known.value)} and ${JSON.stringify(entry.value)}`;
      this.fail(`${key} has two values in version ${entry.version}: ${both}`);
    }
    const incarnation = this.nodes.find((node) => node.name === at)?.host.incarnation ?? 0;
    const view = `${at}#${incarnation} ${key}`;
    if ((this.#seen.get(view) ?? 0) > entry.version) this.fail(`${key} went back at ${at}`);
    this.#seen.set(view, entry.version);
  }

  #faults(): void {
    const { faults, chance } = this.world;
    this.#repeat(faults.crashEveryMs, () => {
      const node = chance.pick(this.nodes);
      if (node.host.up) this.kill(node, 10, 5_000);
    });
    this.#repeat(faults.pauseEveryMs, () => {
      const { host } = chance.pick(this.nodes);
      host.pause(chance.between(100, 9_000));
      this.world.count("pauses");
      this.world.note(`${host.name} is stopped until ${host.pausedUntil.toFixed(0)}`);
    });
    this.#repeat(faults.diskFullEveryMs, () => {
      chance.pick(this.nodes).disk.fullUntil = this.world.now + chance.between(50, 3_000);
      this.world.count("full disks");
    });
    this.#repeat(faults.cutEveryMs, () => {
      this.network.heal();
      if (chance.happens(0.3)) return;
      const side = this.nodes.filter(() => chance.happens(0.5)).map((node) => node.name);
      const oneWay = chance.happens(0.3);
      for (const from of side) {
        for (const { name } of this.nodes) {
          if (side.includes(name)) continue;
          this.network.cut(from, name);
          if (!oneWay) this.network.cut(name, from);
        }
      }
      this.world.count("cuts");
      this.world.note(`cut off: ${side.join(",")}${oneWay ? " one way" : ""}`);
    });
  }

  #repeat(meanMs: number, act: () => void): void {
    if (meanMs === 0) return;
    const again = () => {
      this.world.after(this.world.chance.between(0.2, 1.8) * meanMs, () => {
        if (this.calm) return;
        act();
        again();
      });
    };
    again();
  }
}

/** Reports whether two values are equal except for the order of their fields. */
function isSame(one: unknown, other: unknown): boolean {
  if (one === other) return true;
  if (typeof one !== "object" || typeof other !== "object" || !one || !other) return false;
  if (Array.isArray(one) !== Array.isArray(other)) return false;
  const [a, b] = [one, other] as Record<string, unknown>[];
  if (a === undefined || b === undefined) return false;
  for (const key of Object.keys(a)) if (!isSame(a[key], b[key])) return false;
  return Object.keys(b).every((key) => b[key] === undefined || key in a);
}

export const NO_FAULTS: Faults = {
  loss: 0,
  doubling: 0,
  late: 0,
  lateMs: 0,
  latencyMs: 5,
  crashEveryMs: 0,
  pauseEveryMs: 0,
  cutEveryMs: 0,
  diskFullEveryMs: 0,
  drift: 0,
  skewMs: 3_600_000,
  syncMs: 5,
};

/**
 * Draws a mix of faults for the seed: each fault is absent in some runs, rare in some, and frequent
 * in others.
 */
function drawFaults(chance: { next(): number }): Faults {
  const often = (low: number, high: number) =>
    chance.next() < 0.4 ? 0 : low + chance.next() * (high - low);
  return {
    loss: often(0, 0.12),
    doubling: often(0, 0.15),
    late: often(0, 0.1),
    lateMs: 4_000,
    latencyMs: 2 + chance.next() * 40,
    crashEveryMs: often(1_500, 15_000),
    pauseEveryMs: often(2_000, 15_000),
    cutEveryMs: often(1_500, 12_000),
    diskFullEveryMs: often(3_000, 20_000),
    drift: chance.next() < 0.3 ? 0 : 0.1 * chance.next(),
    skewMs: 3_600_000,
    syncMs: 1 + chance.next() * 20,
  };
}
