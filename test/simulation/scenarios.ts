/** Work of the nodes in each scenario, and the conditions after every step and at the end. */
import {
  CLUSTER,
  CONFIG_ID,
  nextVoters,
  type VoterCandidate,
  type LeaderRecord,
} from "../../src/domain/index.ts";
import { fenced } from "../../src/gossip/leaders/fence.ts";
import { putCopiesBack } from "./copies.ts";
import { arbiters } from "./daemon/arbiters.ts";
import { bases } from "./daemon/bases.ts";
import { disasters } from "./daemon/disasters.ts";
import { durable } from "./daemon/durable.ts";
import { identity } from "./daemon/identity.ts";
import { moves } from "./daemon/moves.ts";
import { operations } from "./daemon/operations.ts";
import { ondemand } from "./daemon/on-demand.ts";
import { scheduling } from "./daemon/scheduling.ts";
import { volumeCopies } from "./daemon/volume-copies.ts";
import { returns } from "./fleet/returns.ts";
import { createFleetScenario } from "./fleet/scenario.ts";
import { successors } from "./fleet/successors.ts";
import { formation, founding } from "./formation/scenario.ts";
import { simulateGrowth } from "./growth.ts";
import { simulateHeldNames } from "./held-names.ts";
import { simulateJobs } from "./jobs/each-step.ts";
import { simulateLimits } from "./limits.ts";
import type { SimNode, Incarnation } from "./node.ts";
import {
  NAMES,
  NO_FAULTS,
  Simulation,
  type Outcome,
  type Scenario,
  type Work,
} from "./simulation.ts";
import { simulateShutdowns } from "./shutdown/each-step.ts";
import { simulateConflicts } from "./starts/conflicts.ts";
import { simulateStarts } from "./starts/each-step.ts";
import { startRaces } from "./starts/races.ts";
import { simulateSuspensions } from "./suspension/cases.ts";

/** Stored in an extra field of a leader's record, which its schema allows. */
interface Journal {
  readonly n: number;
  readonly tokens: readonly string[];
}

/* ---- registers ---------------------------------------------------------------------------- */

let tokens = 0;

/**
 * Appends a token to a register's journal. Counts as acknowledged only when the update resolves.
 */
async function append(
  sim: Simulation,
  node: SimNode,
  incarnation: Incarnation,
  id: string,
  isNew = false,
): Promise<void> {
  const token = `${node.name}${++tokens}`;
  const entry = await incarnation.registers.update(
    "leader",
    id,
    (current) => {
      const journal = (current ?? { n: 0, tokens: [] }) as unknown as Journal;
      // A few voters may have accepted an earlier attempt of this update, which is then read again.
      if (journal.tokens.includes(token)) return undefined;
      return {
        template_id: id,
        node_id: node.name,
        incarnation: 1,
        epoch: journal.n + 1,
        released: false,
        since: "",
        n: journal.n + 1,
        tokens: [...journal.tokens, token],
      };
    },
    { timeoutMs: 3_000, isNew },
  );
  if (entry !== undefined) sim.acknowledge(id, token);
}

async function checkJournals(sim: Simulation): Promise<void> {
  for (const [id, wanted] of sim.acknowledged) {
    const incarnation = sim.nodes.find((node) => node.incarnation !== undefined)?.incarnation;
    const entry = await incarnation?.registers.read("leader", id, { timeoutMs: 20_000 });
    const journal = entry?.value as unknown as Journal | undefined;
    const held = new Set(journal?.tokens ?? []);
    const lost = wanted.filter((token) => !held.has(token));
    if (lost.length > 0) throw new Error(`acknowledged and lost in ${id}: ${lost.join(", ")}`);
    if (held.size !== (journal?.n ?? 0)) throw new Error(`${id} counts ${String(journal?.n)}`);
  }
}

/** All members hold the same records after the network has healed. */
function checkConverged(sim: Simulation): void {
  const hashes = sim.nodes.map((node) => node.incarnation?.catalog.stateHash() ?? "none");
  if (new Set(hashes).size > 1) sim.fail(`catalogs differ: ${hashes.join(", ")}`);
}

async function settled(sim: Simulation): Promise<void> {
  await checkJournals(sim);
  checkConverged(sim);
}

const writers: Work = (sim, node, incarnation) => {
  for (const id of ["r1", "r2"]) {
    sim.every(node, 700, () => append(sim, node, incarnation, id));
  }
};

const registers: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([1, 2, 3, 3, 5])),
  faults: () => ({}),
  work: writers,
  end: settled,
};

/* ---- copies ------------------------------------------------------------------------------- */

const copies: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([2, 3, 3, 4, 5])),
  // Ballots are times. A voter that has forgotten some relies on the limit between clocks.
  faults: (chance) => ({ skewMs: chance.next() < 0.5 ? 20 : 120_000 }),
  start(sim) {
    const nodes = sim.nodes[0]?.incarnation?.catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value
      ?.voters;
    putCopiesBack(
      sim,
      sim.nodes.filter(({ name }) => nodes?.nodes.includes(name)),
    );
  },
  work: writers,
  end: settled,
};

/* ---- creations ---------------------------------------------------------------------------- */

/** The newest ids of each run. */
const made = new WeakMap<Simulation, string[]>();

/** Registers that their creator writes without a read, while others write them too. */
const creations: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([1, 2, 3, 3, 5])),
  faults: (chance) => (chance.next() < 0.5 ? { skewMs: 20 } : {}),
  work(sim, node, incarnation) {
    const ids = made.get(sim) ?? [];
    made.set(sim, ids);
    sim.every(node, 1_500, async () => {
      const id = `${node.name}-${ids.length}`;
      ids.push(id);
      await append(sim, node, incarnation, id, true);
    });
    sim.every(node, 300, async () => {
      const id = ids.at(-1 - Math.floor(sim.world.chance.next() * 2));
      if (id !== undefined) await append(sim, node, incarnation, id);
    });
  },
  end: settled,
};

/* ---- voters ------------------------------------------------------------------------------- */

/** Possible voters of each run: all nodes until one is drained, lost or removed at random. */
const electorates = new WeakMap<Simulation, Map<string, VoterCandidate>>();

function getElectorate(sim: Simulation): Map<string, VoterCandidate> {
  const fit = { isUp: true, isLost: false, isDrained: false };
  const known =
    electorates.get(sim) ?? new Map(sim.nodes.map(({ name }) => [name, { nodeId: name, ...fit }]));
  electorates.set(sim, known);
  return known;
}

/** Many of five members are removed, which leaves one to five voters, but few of nine. */
function changeElectorate(sim: Simulation): void {
  const { chance } = sim.world;
  const { name: nodeId } = chance.pick(sim.nodes);
  const isOut = chance.happens(sim.nodes.length > 5 ? 0.1 : 0.4);
  const [isLost, isDrained] = [chance.happens(0.1), chance.happens(0.15)];
  if (isOut) getElectorate(sim).delete(nodeId);
  else getElectorate(sim).set(nodeId, { nodeId, isUp: !isLost, isLost, isDrained });
}

/** `choose` gets the current voters. They stay if it returns undefined, none, or the same ones. */
async function changeVoters(
  sim: Simulation,
  incarnation: Incarnation,
  choose: (now: readonly string[]) => readonly string[] | undefined,
): Promise<void> {
  let changed = false;
  await incarnation.registers.update(
    "cluster",
    CONFIG_ID,
    (current) => {
      changed = false;
      if (current === undefined) return undefined;
      const { number, nodes } = current.voters;
      const next = choose(nodes) ?? [];
      if (next.length === 0 || next.join() === nodes.join()) return undefined;
      changed = true;
      const voters = { number: number + 1, nodes: [...next], previous: nodes };
      return { ...current, voters };
    },
    { timeoutMs: 3_000 },
  );
  if (changed) sim.world.count("voter changes");
}

const voters: Scenario = {
  // Clusters of nine and more have the largest number of voters.
  members: (chance) => (chance.next() < 0.8 ? 5 : 9),
  voters: () => ["a"],
  // Ballots are times, so they collide more often with equal clocks.
  faults: (chance) => (chance.next() < 0.8 ? { skewMs: 20 } : {}),
  work(sim, node, incarnation) {
    writers(sim, node, incarnation);
    sim.every(node, 1_500, async () => {
      changeElectorate(sim);
      await changeVoters(sim, incarnation, (now) =>
        nextVoters([...getElectorate(sim).values()], now),
      );
    });
  },
  end: settled,
};

/* ---- handovers ---------------------------------------------------------------------------- */

/** Replaces most voters again and again, while many writes are only accepted by a few of them. */
const handovers: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([1, 2, 3, 3, 5])),
  faults: (chance) => ({
    ...NO_FAULTS,
    skewMs: 20,
    loss: 0.3 * chance.next(),
    latencyMs: 2 + 100 * chance.next(),
    cutEveryMs: 600 + 2_000 * chance.next(),
  }),
  work(sim, node, incarnation) {
    const { chance } = sim.world;
    for (let n = 1; n <= 8; n++) {
      sim.every(node, 300, () => append(sim, node, incarnation, `r${n}`));
      sim.every(node, 200, async () => {
        await incarnation.registers.read("leader", `r${n}`, { timeoutMs: 1_000 });
      });
    }
    sim.every(node, 500, async () => {
      const chosen = sim.nodes.map(({ name }) => name).filter(() => chance.happens(0.5));
      await changeVoters(sim, incarnation, () => chosen);
    });
  },
  end: settled,
};

/* ---- leaders ------------------------------------------------------------------------------ */

const TEMPLATES = ["t1", "t2"];

function oneLeader(sim: Simulation): void {
  for (const template of TEMPLATES) {
    const holders = sim.nodes.filter((node) =>
      (sim.leaderships.get(node) ?? []).some(
        (leadership) =>
          node.incarnation !== undefined &&
          leadership.templateId === template &&
          leadership.isValid(),
      ),
    );
    if (holders.length > 1) {
      sim.fail(`two leaders of ${template}: ${holders.map((node) => node.name).join(", ")}`);
    }
  }
}

async function lead(
  sim: Simulation,
  node: SimNode,
  incarnation: Incarnation,
  template: string,
): Promise<void> {
  const leadership = await incarnation.elections.acquire(template);
  if (leadership === undefined) return;
  const held = sim.leaderships.get(node) ?? [];
  if (!held.includes(leadership)) {
    held.push(leadership);
    sim.world.count("leaderships");
    sim.world.note(`${node.name} leads ${template} in epoch ${leadership.epoch}`);
  }
  sim.leaderships.set(node, held.slice(-20));
  const epoch = `${template}@${leadership.epoch}`;
  const leader = sim.epochs.get(epoch) ?? node.name;
  if (leader !== node.name) sim.fail(`${leader} and ${node.name} led in the epoch ${epoch}`);
  sim.epochs.set(epoch, leader);
  if (sim.world.chance.happens(0.05)) await incarnation.elections.release(template);
}

const leaders: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([1, 3, 3, 5])),
  faults: () => ({}),
  work(sim, node, incarnation) {
    sim.leaderships.set(node, []);
    for (const template of TEMPLATES) {
      sim.every(node, 400, () => lead(sim, node, incarnation, template));
      incarnation.elections.onOpportunity((free) => {
        if (free === template && !sim.calm) {
          lead(sim, node, incarnation, template).catch(() => undefined);
        }
      });
    }
  },
  check: oneLeader,
};

/** Clocks differ by the largest allowed amount, and there are no other faults. */
const drift: Scenario = {
  ...leaders,
  voters: () => NAMES.slice(0, 3),
  faults: () => ({
    ...NO_FAULTS,
    drift: 0.1,
    pauseEveryMs: 3_000,
    cutEveryMs: 2_500,
    latencyMs: 30,
    late: 0.05,
    lateMs: 3_000,
  }),
};

/* ---- fencing: writes of a leader whose clock stood still ------------------------------------- */

/** The epoch in each version of the record, per run. */
const written = new WeakMap<Simulation, Map<number, number>>();

const fencing: Scenario = {
  members: 5,
  voters: () => NAMES.slice(0, 3),
  faults: (chance) => ({
    ...NO_FAULTS,
    standstill: true,
    pauseEveryMs: 1_500 + 4_000 * chance.next(),
    latencyMs: 5 + 60 * chance.next(),
    doubling: 0.1,
    late: 0.05,
    lateMs: 4_000,
  }),
  work(sim, node, incarnation) {
    sim.every(node, 150, async () => {
      const leadership = await incarnation.elections.acquire("t1");
      if (leadership === undefined) return;
      const record = { template_id: "led", node_id: node.name, incarnation: 1, released: false };
      const change = fenced<LeaderRecord>(leadership, () => ({
        ...record,
        epoch: leadership.epoch,
        since: "",
      }));
      await incarnation.registers.update("leader", "led", change, { timeoutMs: 3_000 });
      sim.world.count("led writes");
    });
  },
  hear(sim, _at, { id, version, value }) {
    if (id !== "led" || value === undefined) return;
    const epochs = written.get(sim) ?? new Map<number, number>();
    written.set(sim, epochs);
    epochs.set(version, (value as { readonly epoch: number }).epoch);
    for (const later of [version, version + 1]) {
      const [before = 0, after = Infinity] = [epochs.get(later - 1), epochs.get(later)];
      if (before > after) sim.fail(`what epoch ${before} wrote was overwritten by epoch ${after}`);
    }
  },
};

/* ---- spreading ---------------------------------------------------------------------------- */

const spread: Scenario = {
  members: 5,
  voters: () => NAMES.slice(0, 3),
  faults: () => ({}),
  work(sim, node, incarnation) {
    sim.every(node, 300, async () => {
      const id = `f${sim.world.chance.below(4)}`;
      // Like in the daemon, the first version is the time of creation, so that a fact whose
      // tombstone was purged starts above its last version.
      const last =
        incarnation.catalog.get(node.name, "refs", id)?.version ?? Math.floor(sim.world.now);
      const version = last + 1;
      const value = { template_id: id, count: version, sandboxes: [] };
      const address = { owner: node.name, kind: "refs", id, version } as const;
      const isGone = sim.world.chance.happens(0.2);
      await incarnation.catalog.merge([isGone ? address : { ...address, value }]);
      sim.world.count("facts");
    });
  },
  async end(sim) {
    checkConverged(sim);
  },
};

/* ---- deleting, and forgetting deletions ----------------------------------------------------- */

const purge: Scenario = {
  members: 5,
  voters: (world) => NAMES.slice(0, world.chance.pick([1, 3, 3, 5])),
  // Shorter than the age at which tombstones are purged.
  faults: () => ({ skewMs: 5_000 }),
  start(sim) {
    const node = sim.world.chance.pick(sim.nodes);
    sim.away(node, sim.world.chance.between(2_000, 8_000), 38_000);
  },
  work(sim, node, incarnation) {
    spread.work(sim, node, incarnation);
    /** True if it was written. Otherwise a pending value may still appear. */
    const write = async (id: string, live: boolean): Promise<boolean> => {
      let changed = false;
      await incarnation.registers.update(
        "leader",
        id,
        (current) => {
          // An earlier attempt may have succeeded.
          changed ||= live || current !== undefined;
          if (!live) return current === undefined ? undefined : null;
          const epoch = (current?.epoch ?? 0) + 1;
          return {
            template_id: id,
            node_id: node.name,
            incarnation: 1,
            epoch,
            released: false,
            since: "",
          };
        },
        { timeoutMs: 3_000 },
      );
      if (changed) sim.world.count(live ? "created" : "deleted");
      return changed;
    };
    for (const turn of [1, 2]) {
      const id = `own-${node.name}-${turn}`;
      sim.every(node, 1_500, async () => {
        const live = sim.world.chance.happens(0.5);
        const before = sim.known.get(id) ?? "unknown";
        sim.known.set(id, "unknown");
        sim.known.set(id, (await write(id, live)) ? { live } : before);
      });
    }
    // Created at the start, deleted while a node is away, and never written again.
    const { now } = sim.world;
    const at = (time: number, what: () => Promise<unknown>) => {
      if (now < time) node.host.later(time - now, () => void what().catch(() => undefined));
    };
    const once = `once-${node.name}`;
    const fact = { owner: node.name, kind: "refs", id: once } as const;
    const value = { template_id: once, count: 1, sandboxes: [] };
    at(500, () => write(once, true));
    at(600, () => incarnation.catalog.merge([{ ...fact, version: 1, value }]));
    const deletedAt = sim.world.chance.between(9_000, 11_000);
    at(deletedAt, () => write(once, false));
    at(deletedAt, () => incarnation.catalog.merge([{ ...fact, version: 2 }]));
    // The others have purged the tombstone, and the node that was away has not yet.
    at(46_000, () => incarnation.registers.read("leader", once));
    sim.every(node, 2_500, async () => {
      await write(
        sim.world.chance.pick(["any-1", "any-2", "any-3"]),
        sim.world.chance.happens(0.4),
      );
    });
  },
  async end(sim) {
    const [node] = sim.nodes;
    for (const [id, known] of sim.known) {
      if (known === "unknown") continue;
      const entry = await node?.incarnation?.registers.read("leader", id, { timeoutMs: 20_000 });
      const isLive = entry?.value !== undefined;
      if (isLive !== known.live) sim.fail(`${id} is ${isLive ? "back" : "gone"}`);
    }
    const left = async () => {
      let sum = 0;
      for (const { incarnation } of sim.nodes) {
        sum += (await incarnation?.catalog.tombstones(Infinity, 1_000))?.length ?? 0;
      }
      return sum;
    };
    // A voter that accepted a value with few others keeps the tombstone before it until the
    // register is used again. This is rare, and restores nothing.
    while ((await left()) > 3) await new Promise<void>((next) => sim.world.after(1_000, next));
    checkConverged(sim);
  },
};

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  registers,
  copies,
  creations,
  voters,
  handovers,
  leaders,
  drift,
  fencing,
  spread,
  purge,
  founding,
  formation,
  operations,
  scheduling,
  ondemand,
  moves,
  durable,
  volumes: volumeCopies,
  bases,
  disasters: { ...operations, start: disasters },
  identity,
  arbiters,
  returns,
  "start-races": startRaces,
  fleet: createFleetScenario(3, 4),
  "fleet-successors": successors,
  fleet3: createFleetScenario(3, 30),
  fleet4: createFleetScenario(4, 30),
  fleet5: createFleetScenario(5, 30),
  fleet20: createFleetScenario(20, 30),
};

export async function simulate(name: string, seed: number): Promise<Outcome> {
  const [group, kind] = name.split("/");
  if (group === "starts") return simulateStarts(kind, seed);
  if (group === "start-conflicts") return simulateConflicts(kind, seed);
  if (group === "growth") return simulateGrowth(kind, seed);
  if (group === "limits") return simulateLimits(kind, seed);
  if (group === "jobs") return simulateJobs(kind, seed);
  if (group === "held-names") return simulateHeldNames(kind, seed);
  if (group === "suspension") return simulateSuspensions(kind, seed);
  if (group === "shutdown") return simulateShutdowns(kind, seed);
  // `fleet5/7` is the first seven days of `fleet5`.
  const [, size, days] = /^fleet(\d+)\/(\d+)$/.exec(name) ?? [];
  const scenario = size ? createFleetScenario(Number(size), Number(days)) : SCENARIOS[name];
  if (scenario === undefined) throw new Error(`there is no scenario ${name}`);
  tokens = 0;
  return new Simulation(scenario, seed).run();
}
