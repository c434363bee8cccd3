/**
 * The scenario `arbiters`: six busy daemons start sandboxes with names and under quotas, while hosts
 * die, a link breaks, the voters change, or the quorum is lost. No name may exist twice, no quota
 * may be exceeded, and no start may be refused without a reason.
 */
import {
  CONFIG_ID,
  isAppError,
  isCreationInProgress,
  type SandboxInfo,
} from "../../../src/domain/index.ts";
import { NO_FAULTS, type Scenario, type Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { identity, sandboxesOf } from "./identity.ts";

/** Starts are always at the first limit, and reach the second limit from time to time. */
const LIMITS = { tight: 4, wide: 30 } as const;
type Project = keyof typeof LIMITS;
const PROJECTS = Object.keys(LIMITS) as Project[];

/** By this time, the template and the projects exist, and every node collects its facts. */
const FIRST_FAULT_MS = 12_000;
/** Enough for the failure detector and the gossip to recover from one fault before the next. */
const RECOVERY_MS = 8_000;
/** The claim of a node that does not respond counts for this long, also if its start has failed. */
const SILENT_CLAIM_MS = 10_000;
const CONTEXT = { requestId: "arbiters", actor: "test" };

/** A start from its request until its sandbox is known to be gone. */
interface Start {
  readonly node: DaemonNode;
  readonly name: string | undefined;
  readonly project: Project | undefined;
  sandboxId?: string;
  endedAt: number;
}

interface Run {
  readonly starts: Start[];
  /** The ends of the broken link. */
  cut: readonly DaemonNode[];
  hasQuorum: boolean;
}

const runs = new WeakMap<Simulation, Run>();
const getRun = (sim: Simulation): Run =>
  runs.getOrInsertComputed(sim, () => ({ starts: [], cut: [], hasQuorum: true }));
const nodesOf = (sim: Simulation) => sim.nodes as unknown as readonly DaemonNode[];
const sleep = ({ world }: Simulation, ms: number) =>
  new Promise<void>((resolve) => void world.after(ms, resolve));

/** The first voter is the arbiter. */
function listVoters(sim: Simulation): DaemonNode[] {
  const voters = nodesOf(sim)
    .find(({ daemon }) => daemon)
    ?.daemon?.state.members.voters()?.nodes;
  return nodesOf(sim).filter(({ name }) => voters?.includes(name));
}

const pickVictim = (sim: Simulation): DaemonNode =>
  sim.world.chance.pick(sim.world.chance.happens(0.5) ? listVoters(sim).slice(0, 1) : nodesOf(sim));

const FAULTS: Readonly<Record<string, (sim: Simulation) => Promise<void>>> = {
  async restarts(sim) {
    sim.kill(pickVictim(sim), 100, 1_000);
  },
  async deaths(sim) {
    sim.kill(pickVictim(sim), 15_000, 15_000);
    await sleep(sim, 15_000);
  },
  async "broken links"(sim) {
    const one = pickVictim(sim);
    const other = sim.world.chance.pick(nodesOf(sim).filter((node) => node !== one));
    getRun(sim).cut = [one, other];
    sim.network.cut(one.name, other.name);
    sim.network.cut(other.name, one.name);
    await sleep(sim, 22_000);
    sim.network.heal();
    getRun(sim).cut = [];
  },
  async "voter changes"(sim) {
    const [arbiter, ...others] = listVoters(sim).map(({ name }) => name);
    const spare = nodesOf(sim).find(({ name }) => name !== arbiter && !others.includes(name));
    const { registers } = nodesOf(sim)[0]!.daemon!.state.cluster;
    for (const nodes of [[...others, arbiter!, spare?.name ?? []].flat(), [...others, spare!.name]])
      await registers.update("cluster", CONFIG_ID, (config) => {
        const { number, nodes: previous } = config!.voters;
        return { ...config!, voters: { number: number + 1, nodes, previous } };
      });
  },
  async "lost quorums"(sim) {
    const victims = listVoters(sim).slice(0, 3);
    for (const node of victims) {
      node.crash();
      await sleep(sim, 4_000);
    }
    getRun(sim).hasQuorum = false;
    await sleep(sim, 10_000);
    getRun(sim).hasQuorum = true;
    for (const node of victims) if (!node.host.up) sim.boot(node);
  },
};

async function causeFaults(sim: Simulation): Promise<void> {
  const names = Object.keys(FAULTS);
  await sleep(sim, FIRST_FAULT_MS);
  for (const name of [names[sim.seed % names.length]!, sim.world.chance.pick(names.slice(0, 2))]) {
    sim.world.count(name);
    await FAULTS[name]!(sim);
    await sleep(sim, RECOVERY_MS);
  }
}

/** Most names are new. The others are those of the latest starts, or of any earlier start. */
function chooseName(sim: Simulation, project: Project | undefined): string | undefined {
  const { chance } = sim.world;
  const { starts } = getRun(sim);
  if (chance.happens(0.15)) return undefined;
  const earlier = starts.slice(chance.happens(0.5) ? -8 : -200);
  const rivals = earlier.filter((start) => start.project === project);
  return rivals.length > 0 && chance.happens(0.3) ? chance.pick(rivals).name : `n${starts.length}`;
}

/** Until a link is known to be broken, the arbiter has only the inventory of the other end. */
function isBlindArbiter(sim: Simulation, node: DaemonNode): boolean {
  const { cut } = getRun(sim);
  const other = cut.find((end) => end !== node);
  if (other === undefined || !cut.includes(node) || node !== listVoters(sim)[0]) return false;
  return node.daemon?.state.liveness.isLinkBroken(other.name) === false;
}

async function startSandbox(sim: Simulation, node: DaemonNode): Promise<void> {
  const { world } = sim;
  const run = getRun(sim);
  const services = node.daemon?.core.services;
  const [template] = services?.templates.list({}).items ?? [];
  if (services === undefined || template === undefined) return;
  const isReady = node.daemon?.state.facts.get("replica", template.template_id)?.status === "READY";
  if (!isReady || world.now < 4_000) return;
  const wanted = world.chance.pick([undefined, undefined, "tight", "wide", "wide"] as const);
  const project = isBlindArbiter(sim, node) ? undefined : wanted;
  const start: Start = { node, project, name: chooseName(sim, project), endedAt: Infinity };
  const [beganAt, hadQuorum] = [world.now, run.hasQuorum];
  run.starts.push(start);
  try {
    const { sandbox_id } = await services.sandboxes.run(
      { template_id: template.template_id, node: node.name, name: start.name },
      { ...CONTEXT, caller: { actor: CONTEXT.actor, role: "admin", ...(project && { project }) } },
    );
    start.sandboxId = sandbox_id;
    world.count(hadQuorum || run.hasQuorum ? "sandboxes started" : "started without a quorum");
  } catch (error) {
    start.endedAt = world.now;
    const listOthers = (since: number) =>
      run.starts.filter((one) => one !== start && one.project === project && one.endedAt >= since);
    const hasRival = (since: number) =>
      start.name !== undefined && listOthers(since).some(({ name }) => name === start.name);
    const hasReason = isAppError(error, "quota_exceeded")
      ? project !== undefined && listOthers(beganAt).length >= LIMITS[project]
      : isAppError(error, "sandbox_already_exists")
        ? hasRival(beganAt)
        : isCreationInProgress(error) && hasRival(beganAt - SILENT_CLAIM_MS);
    if (!hasReason) sim.fail(`${node.name} has refused ${start.name} with ${String(error)}`);
    else if (isAppError(error)) world.count(`refused: ${error.code}`);
  }
}

/** Sandboxes gather for three seconds, and go in the next three. */
async function deleteSandbox(sim: Simulation, node: DaemonNode): Promise<void> {
  const { world } = sim;
  const isGathering = Math.floor(world.now / 3_000) % 2 === 0;
  const own = sandboxesOf(node).filter(
    ({ status, project }) => status === "RUNNING" && (!isGathering || project !== "wide"),
  );
  if (own.length === 0 || node.daemon === undefined) return;
  const { sandbox_id } = world.chance.pick(own);
  await node.daemon.core.services.sandboxes.delete(sandbox_id, CONTEXT);
  const start = getRun(sim).starts.findLast(({ sandboxId }) => sandboxId === sandbox_id);
  // If the node dies in the next moment, the others still count the sandbox.
  const { daemon } = node;
  world.after(100, () => {
    if (start !== undefined && node.daemon === daemon) start.endedAt = world.now - 100;
  });
}

function checkSandboxes(sim: Simulation): void {
  const all = nodesOf(sim).flatMap(sandboxesOf);
  const owners = new Map<string, SandboxInfo>();
  for (const sandbox of all.filter(({ name }) => name !== undefined)) {
    const key = `${sandbox.project}/${sandbox.name}`;
    const { node_id } = owners.getOrInsert(key, sandbox);
    if (node_id !== sandbox.node_id) sim.fail(`${key} is on ${node_id} and ${sandbox.node_id}`);
  }
  for (const name of PROJECTS) {
    const { length } = all.filter(
      ({ project, status }) => project === name && status === "RUNNING",
    );
    if (length > LIMITS[name]) sim.fail(`project ${name} has ${length} sandboxes`);
  }
}

export const arbiters: Scenario = {
  members: 6,
  voters: () => ["a", "b", "c", "d", "e"],
  runMs: 0,
  calmMs: 1_000,
  restarts: true,
  faults: (chance) => ({ ...NO_FAULTS, latencyMs: 2 + 30 * chance.next(), skewMs: 2_000 }),
  node: identity.node!,
  async script(sim) {
    await sleep(sim, 1_000);
    const { projects, templates } = nodesOf(sim)[0]!.daemon!.core.services;
    for (const name of PROJECTS)
      await projects.create({ name, max_sandboxes: LIMITS[name] }, CONTEXT);
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    await templates.createFromImage(source, CONTEXT);
    await causeFaults(sim);
  },
  work(sim, started) {
    const node = started as DaemonNode;
    // A start that waits for a silent member does not keep its node from being busy.
    sim.every(node, 150, async () => void startSandbox(sim, node));
    sim.every(node, 120, () => deleteSandbox(sim, node));
    sim.every(node, 60, async () => checkSandboxes(sim));
  },
};
