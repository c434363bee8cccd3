/**
 * The scenario `moves`: three daemons move running and paused sandboxes and their volumes to each
 * other and are evacuated, with the faults of `operations`. Either side may die during a move.
 */
import {
  OWNER_PREFIX,
  type CallContext,
  type SandboxInfo,
  type Services,
} from "../../../src/domain/index.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import type { DaemonIncarnation, DaemonNode } from "./daemon-node.ts";
import { GuestLedger, volumePath } from "./guest-ledger.ts";
import { getDrawn, judge, operations } from "./operations.ts";
import { unsettled } from "./settled.ts";

const MAX_SANDBOXES = 5;
const MAX_VOLUMES = 2;
/** A move without faults takes about this long. */
const MOVE_MS = 1_200;
/** Time after the last fault within which every move has ended. A lost chunk takes 20 s of it. */
const SETTLED_MS = 45_000;

/** Requests without a response, by the daemon that has them. */
const openRequests = new WeakMap<DaemonIncarnation, Set<string>>();
const ledgers = new WeakMap<Simulation, GuestLedger>();

function getLedger(sim: Simulation): GuestLedger {
  const known = ledgers.get(sim) ?? new GuestLedger(sim);
  ledgers.set(sim, known);
  return known;
}

interface Request {
  readonly sim: Simulation;
  readonly node: DaemonNode;
  readonly services: Services;
  readonly context: CallContext;
}

const listSandboxes = ({ daemon }: DaemonNode): readonly SandboxInfo[] =>
  daemon?.runtime.sandboxes.list() ?? [];

const pickAny = <T>({ world }: Simulation, items: readonly T[]): T | undefined =>
  items.length === 0 ? undefined : world.chance.pick(items);

const pickSandbox = ({ sim, node }: Request, status?: string): string | undefined =>
  pickAny(
    sim,
    listSandboxes(node).filter((one) => one.status === (status ?? one.status)),
  )?.sandbox_id;

function pickVolume({ sim, node }: Request): string | undefined {
  const { volumes } = getLedger(sim);
  const own = node.daemon?.state.volumes.list().map(({ name }) => name) ?? [];
  return pickAny(
    sim,
    own.filter((name) => volumes.has(volumePath(name))),
  );
}

async function start(request: Request): Promise<void> {
  const { sim, services, context } = request;
  const { truth, nodes, trouble, options } = getDrawn(sim);
  const templates = truth.templates();
  const { template_id } = templates.find(({ status }) => status.endsWith("READY")) ?? {};
  if (template_id === undefined) {
    if (truth.activeJobs().length > 0 || templates.length > 3) return;
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    await services.templates.createFromImage({ ...source, ...options() }, context);
    return;
  }
  const guests = nodes.flatMap(listSandboxes).filter(({ status }) => status !== "STOPPED");
  if (guests.length >= MAX_SANDBOXES) return;
  const name = sim.world.chance.happens(0.5) ? pickVolume(request) : undefined;
  const wanted = { template_id, node: "self", ...(name && { volumes: [{ name, path: "/data" }] }) };
  const { sandbox_id: id } = await services.sandboxes.run(wanted, context);
  const ledger = getLedger(sim);
  // A guest that a failing disk keeps from resuming stays paused.
  const mustRun = trouble.effects === 0 && sim.world.faults.diskFullEveryMs === 0 && !sim.calm;
  if (ledger.findHolders(id).length > 0) ledger.sandboxes.set(id, { mustRun });
}

async function createVolume({ sim, node, services, context }: Request): Promise<void> {
  const { volumes } = getLedger(sim);
  if (volumes.size >= MAX_VOLUMES) return;
  const name = context.requestId;
  await services.volumes.create({ name, node: node.name }, context);
  volumes.set(volumePath(name), node.machine.volumeFiles.get(volumePath(name)) ?? "");
}

/** Chooses the target, or leaves that to the source. May have one side die during the move. */
function drawTarget({ sim, node }: Request): { node?: string } {
  const { chance } = sim.world;
  const { nodes, deaths } = getDrawn(sim);
  const target = chance.pick(nodes.filter((one) => one !== node));
  if (deaths > 0 && chance.happens(0.1)) {
    const victim = chance.pick([node, target]);
    sim.world.after(chance.between(0, MOVE_MS), () => {
      if (sim.calm || !victim.host.up) return;
      sim.world.count(victim === node ? "sources killed" : "targets killed");
      sim.kill(victim, 10, chance.pick([300, 4_000]));
    });
  }
  return chance.happens(0.7) ? { node: target.name } : {};
}

async function move(request: Request): Promise<void> {
  const id = pickSandbox(request);
  if (id === undefined) return;
  const { sim, services, context } = request;
  const { sandbox } = await services.sandboxes.move(id, drawTarget(request), context);
  sim.world.count(`moved: ${sandbox.status}`);
  if (sandbox.volumes !== undefined) sim.world.count("moved: with a volume");
}

async function moveVolume(request: Request): Promise<void> {
  const name = pickVolume(request);
  if (name === undefined) return;
  await request.services.volumes.move(name, drawTarget(request), request.context);
  request.sim.world.count("moved: a volume alone");
}

async function pause(request: Request): Promise<void> {
  const id = pickSandbox(request, "RUNNING");
  if (id === undefined) return;
  const promised = getLedger(request.sim).sandboxes.get(id);
  if (promised !== undefined) promised.mustRun = false;
  await request.services.sandboxes.pause(id, {}, request.context);
}

async function resume(request: Request): Promise<void> {
  const id = pickSandbox(request, "PAUSED");
  if (id !== undefined) await request.services.sandboxes.resume(id, {}, request.context);
}

async function remove(request: Request): Promise<void> {
  const id = pickSandbox(request, request.sim.world.chance.pick(["RUNNING", "PAUSED", "STOPPED"]));
  if (id === undefined) return;
  const { sandboxes, deleted } = getLedger(request.sim);
  sandboxes.delete(id);
  await request.services.sandboxes.delete(id, request.context);
  deleted.add(id);
}

/** Evacuates a node, or ends a drain. */
async function evacuate({ sim, services, context }: Request): Promise<void> {
  const names = getDrawn(sim).nodes.map(({ name }) => name);
  const drained = names.find((name) => services.nodes.get(name).drained);
  if (drained !== undefined) return services.cluster.drainNode(drained, false, context);
  if (!sim.world.chance.happens(0.3)) return;
  await services.cluster.evacuateNode(sim.world.chance.pick(names), context);
  sim.world.count("evacuations");
}

const REQUESTS = [
  ...[start, start, start, move, move, move, move, move, createVolume, moveVolume],
  ...[pause, resume, resume, remove, evacuate],
];

/** Lists what a node still holds for a move. */
function* findOpenMoves(node: DaemonNode): Generator<string> {
  const { name, disk, machine, daemon } = node;
  if (daemon === undefined) return;
  for (const id of openRequests.get(daemon) ?? []) yield `${name} has not responded to ${id}`;
  if (daemon.core.moves.evacuation()?.is_active === true) yield `${name} is being evacuated`;
  for (const key of disk.rows.local.keys()) {
    if (key.startsWith("setting\0move/")) yield `${name} has not settled ${key.slice(8)}`;
  }
  for (const { sandbox_id, note } of listSandboxes(node)) {
    if (note !== undefined) yield `${sandbox_id} on ${name} has the note: ${note}`;
  }
  for (const path of machine.moveFiles.keys()) yield `${name} keeps ${path}`;
}

const passes = ({ world }: Simulation, ms: number): Promise<void> =>
  new Promise((resolve) => void world.after(ms, resolve));

/** Fails unless the list becomes empty within that time. */
export async function awaitNone(
  sim: Simulation,
  limitMs: number,
  list: () => string[],
): Promise<void> {
  const end = sim.world.now + limitMs;
  while (list().length > 0 && sim.world.now < end) await passes(sim, 250);
  for (const what of list()) sim.fail(`not settled: ${what}`);
}

/** After the faults each sandbox can move again, and its deletion leaves no record. */
async function moveAndDeleteAll(sim: Simulation): Promise<void> {
  const { nodes } = getDrawn(sim);
  const ledger = getLedger(sim);
  const context = { requestId: "last", actor: "last" };
  const servicesOf = (node: DaemonNode | undefined): Services => {
    if (node?.daemon === undefined) throw new Error("a node is down, or a sandbox is nowhere");
    return node.daemon.core.services;
  };
  for (const node of nodes) await servicesOf(node).cluster.drainNode(node.name, false, context);
  const drained = (node: DaemonNode) => node.daemon?.state.nodes.all().some((one) => one.drained);
  await awaitNone(sim, 10_000, () => nodes.filter(drained).map(({ name }) => `a drain on ${name}`));
  for (const id of ledger.sandboxes.keys()) {
    await servicesOf(ledger.findHolders(id)[0]).sandboxes.move(id, {}, context);
  }
  ledger.sandboxes.clear();
  for (const node of nodes) {
    const { sandboxes } = servicesOf(node);
    for (const { sandbox_id } of listSandboxes(node)) await sandboxes.delete(sandbox_id, context);
  }
  ledger.volumes.clear();
  for (const node of nodes) {
    const { volumes } = servicesOf(node);
    for (const { name } of node.daemon?.state.volumes.list() ?? []) {
      await volumes.delete(name, context);
    }
  }
  // The former owners tidy a record, and then the owner. The daemons do so only every 30 s.
  for (const node of [...nodes, ...nodes]) {
    await passes(sim, 500);
    await node.daemon?.core.moves.sweep();
  }
  await awaitNone(sim, 65_000, () =>
    [...(nodes[0]?.daemon?.state.catalog.list("cluster") ?? [])]
      .filter(({ id, value }) => id.startsWith(OWNER_PREFIX) && value !== undefined)
      .map(({ id, value }) => `${id} stays: ${JSON.stringify(value)}`),
  );
}

export const moves: Scenario = {
  ...operations,
  // The final check waits for the moves itself.
  calmMs: 0,
  start(sim) {
    const drawn = getDrawn(sim);
    sim.world.hasValidUuids = true;
    if (sim.world.chance.happens(0.3)) drawn.options = () => ({ on_demand: true, copies: 2 });
    for (const node of drawn.nodes) node.machine.beforePowerOff = () => getLedger(sim).excuse(node);
  },
  work(sim, started) {
    const node = started as DaemonNode;
    const drawn = getDrawn(sim);
    const { daemon } = node;
    if (daemon === undefined) return;
    daemon.state.cluster.liveness.onChange((name, state) => {
      if (state === "dead") drawn.truth.troubled(name);
    });
    const open = new Set<string>();
    openRequests.set(daemon, open);
    // Requests overlap: none waits for the one before it.
    sim.every(node, 400, async () => {
      if (sim.calm) return;
      const context = { requestId: `r${++drawn.calls}`, actor: node.name };
      const send = sim.world.chance.pick(REQUESTS);
      const what = `${context.requestId} ${send.name}`;
      open.add(what);
      void send({ sim, node, services: daemon.core.services, context })
        .catch((error: unknown) => {
          sim.world.note(`${node.name} ${what}: ${String(error)}`);
          judge(sim, error);
        })
        .finally(() => open.delete(what));
    });
  },
  check(sim) {
    operations.check?.(sim);
    getLedger(sim).check();
  },
  async end(sim) {
    const { nodes, truth } = getDrawn(sim);
    await awaitNone(sim, SETTLED_MS, () => [
      ...nodes.flatMap((node) => [...findOpenMoves(node)]),
      ...getLedger(sim).findBroken(),
      ...unsettled(nodes, truth),
    ]);
    await moveAndDeleteAll(sim);
  },
};
