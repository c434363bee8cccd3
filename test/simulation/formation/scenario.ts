/**
 * Five hosts with empty disks and equal settings start in any order, lose their disks, and get new
 * addresses. Two clusters never exist at once.
 */
import { majoritySize, type ClusterConfig } from "../../../src/domain/index.ts";
import type { ResolvedPeers } from "../../../src/gossip/formation/ports.ts";
import type { Scenario, Simulation, Work } from "../simulation.ts";
import { Links } from "./links.ts";
import { FormingNode } from "./node.ts";

const BOOTSTRAP_EXPECT = 3;

/**
 * - `all hosts`: each host has an entry in `peers`.
 * - `first hosts`: only three hosts have, as in the Helm chart.
 * - `one name`: a DNS name has the addresses of some of the running hosts, and its records differ
 *   from one lookup to the next.
 */
type Layout = "all hosts" | "first hosts" | "one name";

interface Run {
  readonly links: Links;
  readonly layout: Layout;
  /** If true, any disk may be lost at any time, so the cluster may lose its quorum for good. */
  readonly losesAnyDisk: boolean;
}

const runs = new WeakMap<Simulation, Run>();

function runOf(sim: Simulation): Run {
  const known = runs.get(sim);
  if (known !== undefined) return known;
  const { chance } = sim.world;
  const layout = chance.pick<Layout>([
    "all hosts",
    "all hosts",
    "first hosts",
    "one name",
    "one name",
  ]);
  const losesAnyDisk = layout === "all hosts" && chance.happens(0.5);
  const run = { links: new Links(sim.network), layout, losesAnyDisk };
  runs.set(sim, run);
  sim.world.note(`peers: ${layout}${losesAnyDisk ? "; any disk may be lost" : ""}`);
  return run;
}

const nodesOf = (sim: Simulation) => sim.nodes as FormingNode[];

function resolve(sim: Simulation): ResolvedPeers {
  const { layout } = runOf(sim);
  const { chance } = sim.world;
  if (layout === "one name") {
    const listed = nodesOf(sim).filter(({ host }) => host.up && (sim.calm || chance.happens(0.7)));
    return { addresses: listed.map(({ address }) => address), unresolved: [] };
  }
  const listed = nodesOf(sim).slice(0, layout === "first hosts" ? BOOTSTRAP_EXPECT : undefined);
  const gone = listed.filter(({ host }) => !host.up && chance.happens(0.5));
  return {
    addresses: listed.filter((node) => !gone.includes(node)).map(({ address }) => address),
    unresolved: gone.map(({ name }) => ({ peer: name, reason: "no such name" })),
  };
}

function latestConfig(sim: Simulation): ClusterConfig | undefined {
  const stored = nodesOf(sim).flatMap((node) => node.stored ?? []);
  return stored.sort((a, b) => b.version - a.version)[0]?.value;
}

/** Reports whether the voters keep a majority, and fewer nodes are empty than found a cluster. */
function survivesLoss(sim: Simulation, victim: FormingNode): boolean {
  const config = latestConfig(sim);
  if (config === undefined) return false;
  const kept = nodesOf(sim).filter(
    (node) =>
      node !== victim &&
      node.stored !== undefined &&
      config.members[node.name]?.peer_id === node.peerId,
  );
  // A change of the voters needs a majority of the previous voters, too.
  const keepsMajority = (voters: readonly string[]) =>
    kept.filter(({ name }) => voters.includes(name)).length >= majoritySize(voters.length);
  const { nodes, previous } = config.voters;
  const empty = sim.nodes.length - kept.length;
  return empty < BOOTSTRAP_EXPECT && keepsMajority(nodes) && keepsMajority(previous);
}

function startFaults(sim: Simulation): void {
  const { world } = sim;
  const { chance } = world;
  const { losesAnyDisk } = runOf(sim);
  const every = (meanMs: number, act: () => void): void => {
    world.after(chance.between(0.2, 1.8) * meanMs, () => {
      if (sim.calm) return;
      act();
      every(meanMs, act);
    });
  };
  const stop = (node: FormingNode, maxMs: number) => {
    if (node.host.up) sim.kill(node, 10, maxMs);
  };
  for (const node of nodesOf(sim)) if (chance.happens(0.4)) stop(node, 8_000);
  every(losesAnyDisk ? chance.between(1_000, 12_000) : 15_000, () => {
    const share = chance.pick([0.2, 0.2, 0.6]);
    const emptied: FormingNode[] = [];
    for (const node of nodesOf(sim)) {
      if (!chance.happens(share) || !(losesAnyDisk || survivesLoss(sim, node))) continue;
      stop(node, 3_000);
      node.loseDisk();
      emptied.push(node);
      world.count("lost disks");
      world.note(`${node.name} loses its disk`);
    }
    const others = nodesOf(sim).filter((node) => !emptied.includes(node));
    if (emptied.length < BOOTSTRAP_EXPECT || !others.some(({ stored }) => stored)) return;
    // The hardest case: enough empty nodes for a founding see only each other.
    world.count("empty nodes cut off from their cluster");
    for (const { name: one } of emptied) {
      for (const { name: other } of others) {
        sim.network.cut(one, other);
        sim.network.cut(other, one);
      }
    }
    world.after(15_000, () => sim.network.heal());
  });
  every(40_000, () => {
    const share = chance.pick([0.3, 1]);
    for (const node of nodesOf(sim).filter(() => chance.happens(share))) {
      stop(node, 3_000);
      node.changeAddress();
      world.count("new addresses");
    }
  });
}

function checkOneCluster(sim: Simulation): void {
  const ids = new Set(nodesOf(sim).flatMap(({ stored }) => stored?.value?.cluster_id ?? []));
  if (ids.size > 1) sim.fail(`there are two clusters: ${[...ids].join(", ")}`);
}

function checkFormed(sim: Simulation): void {
  for (const { name, peerId, cluster, waitingFor } of nodesOf(sim)) {
    const config = cluster?.members.config();
    if (config === undefined) sim.fail(`${name} still waits for ${String(waitingFor())}`);
    else if (config.members[name]?.peer_id !== peerId) sim.fail(`${name} was removed`);
    else if (config.voters.nodes.length < sim.nodes.length) {
      sim.fail(`${name} knows only the voters ${config.voters.nodes.join(", ")}`);
    }
  }
}

/** Creates records, of which a voter with a lost disk must not make the cluster forget any. */
const createRecords: Work = (sim, node, { registers }) => {
  if ((node as FormingNode).stored === undefined || runOf(sim).losesAnyDisk) return;
  sim.every(node, 6_000, async () => {
    const name = `t${sim.world.chance.below(1e9)}`;
    const value = { name, template_id: "t", history: [], created_at: "", updated_at: "" };
    await registers.update("tag", name, () => value, { timeoutMs: 3_000 });
    sim.acknowledge("tags", name);
  });
};

async function checkRecords(sim: Simulation): Promise<void> {
  const reader = sim.world.chance.pick(sim.nodes).incarnation;
  for (const name of sim.acknowledged.get("tags") ?? []) {
    const entry = await reader?.registers.read("tag", name);
    if (entry?.value === undefined) sim.fail(`${name} was acknowledged and is lost`);
  }
  const hashes = sim.nodes.map(({ incarnation }) => incarnation?.catalog.stateHash());
  if (new Set(hashes).size > 1) sim.fail(`catalogs differ: ${hashes.join(", ")}`);
}

export const formation: Scenario = {
  members: 5,
  voters: () => [],
  // A node whose clock is far off cannot join.
  faults: () => ({ skewMs: 1_000 }),
  node: (sim, name, config) =>
    new FormingNode(sim, name, config, {
      links: runOf(sim).links,
      bootstrapExpect: BOOTSTRAP_EXPECT,
      resolve: () => resolve(sim),
    }),
  restarts: true,
  runMs: 120_000,
  calmMs: 90_000,
  work: createRecords,
  start: startFaults,
  check: checkOneCluster,
  async end(sim) {
    if (runOf(sim).losesAnyDisk) return;
    checkFormed(sim);
    await checkRecords(sim);
  },
};

/** Only the first seconds, in which nodes compete to found the cluster. */
export const founding: Scenario = {
  ...formation,
  faults: (chance) => ({
    skewMs: 1_000,
    latencyMs: 2 + chance.next() * 200,
    crashEveryMs: 500 + chance.next() * 6_000,
  }),
  runMs: 12_000,
  calmMs: 0,
  work: () => undefined,
  end: async () => undefined,
};
