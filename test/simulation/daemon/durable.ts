/**
 * The scenario `durable`: three daemons pause, resume, move and delete durable sandboxes through
 * any node, with the faults of `operations`. Nodes stay away for long, and lose their sandboxes'
 * files.
 */
import { createRelay } from "../../../src/daemon/start/relay.ts";
import { OWNER_PREFIX, type CallContext, type Services } from "../../../src/domain/index.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import { CheckpointLedger } from "./checkpoint-ledger.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { awaitNone } from "./moves.ts";
import { die, getDrawn, judge, operations } from "./operations.ts";
import { unsettled } from "./settled.ts";

const MAX_SANDBOXES = 4;

interface Run {
  readonly ledger: CheckpointLedger;
  /** Sandboxes that were started, until their deletion is requested. */
  readonly ids: Set<string>;
}

const runs = new WeakMap<Simulation, Run>();

function getRun(sim: Simulation): Run {
  const run = runs.get(sim) ?? { ledger: new CheckpointLedger(sim), ids: new Set<string>() };
  runs.set(sim, run);
  return run;
}

interface Request {
  readonly sim: Simulation;
  readonly node: DaemonNode;
  readonly context: CallContext;
}

function getServices({ daemon, name }: DaemonNode): Services {
  if (daemon === undefined) throw new Error(`${name} is down`);
  return daemon.core.services;
}

/** Finds the sandbox's node as a request to the API does. Undefined if that node is down. */
async function locate({ sim, node }: Request, id: string): Promise<DaemonNode | undefined> {
  if (node.daemon === undefined) return undefined;
  const { runtime, state, core } = node.daemon;
  const deps = { ...state, ...runtime, durability: core.durability };
  const name = (await createRelay(deps).findNode(id)) ?? node.name;
  const owner = getDrawn(sim).nodes.find((one) => one.name === name);
  // The request arrives as an event of that host.
  if (owner?.host.up !== true) return undefined;
  await new Promise<void>((resolve) => void owner.host.later(1, resolve));
  return owner.daemon && owner;
}

const pickId = ({ sim }: Request): string | undefined => {
  const ids = [...getRun(sim).ids];
  return ids.length === 0 ? undefined : sim.world.chance.pick(ids);
};

/** Makes a request for any sandbox, on that sandbox's node. */
const forSandbox =
  (work: (id: string, request: Request) => Promise<unknown>) =>
  async (request: Request): Promise<void> => {
    const id = pickId(request);
    const node = id === undefined ? undefined : await locate(request, id);
    if (id !== undefined && node !== undefined) await work(id, { ...request, node });
  };

async function start({ sim, node, context }: Request): Promise<void> {
  const { truth } = getDrawn(sim);
  const services = getServices(node);
  const templates = truth.templates();
  const { template_id } = templates.find(({ status }) => status.endsWith("READY")) ?? {};
  if (template_id === undefined) {
    if (truth.activeJobs().length > 0 || templates.length > 3) return;
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    await services.templates.createFromImage(source, context);
    return;
  }
  const { ids } = getRun(sim);
  if (ids.size >= MAX_SANDBOXES) return;
  const name = context.requestId;
  const more = sim.world.chance.pick([
    {},
    { checkpoint_every_s: 5 },
    { volumes: [{ name, path: "/data" }] },
  ]);
  if ("volumes" in more) await services.volumes.create({ name, node: node.name }, context);
  const wanted = { template_id, node: "self", durable: true, ...more };
  ids.add((await services.sandboxes.run(wanted, context)).sandbox_id);
}

const pause = forSandbox(async (id, { sim, node, context }) => {
  const { ledger, ids } = getRun(sim);
  await getServices(node).sandboxes.pause(id, {}, context);
  const { work } = node.machine.paused.get(id) ?? {};
  if (work === undefined || !ids.has(id)) return;
  ledger.acknowledge(id, node, work);
  sim.world.count("pauses acknowledged");
});

const resume = forSandbox(async (id, { sim, node, context }) => {
  const { sandbox, resumed } = await getServices(node).sandboxes.resume(id, {}, context);
  if (!resumed || sandbox.recovered === undefined) return;
  sim.world.count(`resumed after a takeover${sandbox.volumes ? ", with a volume" : ""}`);
  if (sandbox.recovered.may_lack_work) sim.world.count("resumed from an older checkpoint");
});

const move = forSandbox((id, { node, context }) =>
  getServices(node).sandboxes.move(id, {}, context),
);

const remove = forSandbox(async (id, { sim, node, context }) => {
  const { ledger, ids } = getRun(sim);
  ids.delete(id);
  ledger.pauses.delete(id);
  await getServices(node).sandboxes.delete(id, context);
  ledger.deleted.add(id);
});

/** The operator does not look whether the old guest still runs. */
async function recover(request: Request): Promise<void> {
  const { sim, node, context } = request;
  const id = pickId(request);
  if (id === undefined || !node.daemon?.core.durability.takeovers.findLost("sandbox", id)) return;
  getRun(sim).ledger.forced.add(id);
  await getServices(node).sandboxes.recover(id, { accept_data_loss: true }, context);
  sim.world.count("forced takeovers");
}

const REQUESTS = [start, start, pause, pause, pause, pause, resume, resume, resume, move];
const RARE_REQUESTS = [remove, recover];

/** The simulated driver keeps nothing of a guest that was running, so its volume goes too. */
function loseRunning(sim: Simulation, { machine }: DaemonNode): void {
  getRun(sim).ledger.noteLoss([...machine.vms.keys()]);
  for (const path of [...machine.vms.values()].flatMap(({ volumes = [] }) => volumes)) {
    machine.volumeFiles.delete(path);
  }
}

function loseFiles(sim: Simulation, node: DaemonNode): void {
  const { ledger, ids } = getRun(sim);
  const { machine } = node;
  ledger.noteLoss([...ids].filter((id) => !machine.vms.has(id)));
  die(sim, node, true);
  for (const files of [machine.paused, machine.moveFiles, machine.volumeFiles]) files.clear();
  for (const key of [...node.disk.rows.local.keys()]) {
    if (key.startsWith("setting\0copies/")) node.disk.rows.local.delete(key);
  }
  sim.kill(node, 1_000, 8_000);
  sim.world.count("disks lost");
}

/** Lists what differs from the promises, once all faults have ended. */
function* findBroken(sim: Simulation): Generator<string> {
  const { ledger, ids } = getRun(sim);
  for (const id of ids) {
    const { length } = ledger.findOwners(id);
    if (length > 1 || (length === 0 && ledger.pauses.has(id))) yield `${id} is on ${length} nodes`;
  }
  for (const id of ledger.deleted) {
    if (ledger.findOwners(id).length > 0) yield `${id} was deleted and is there`;
  }
  for (const node of getDrawn(sim).nodes) {
    for (const { sandbox_id, status, durable, checkpoint } of getServices(
      node,
    ).sandboxes.listLocal()) {
      const isCopied =
        checkpoint?.is_current === true && checkpoint.holders.some((one) => one !== node.name);
      if (durable === true && status === "PAUSED" && !isCopied)
        yield `${sandbox_id} on ${node.name} has no copy: ${JSON.stringify(checkpoint)}`;
    }
  }
}

function* findLeftovers(node: DaemonNode): Generator<string> {
  for (const path of node.machine.moveFiles.keys()) yield `${node.name} keeps ${path}`;
  for (const { sandbox_id } of node.daemon?.runtime.refs.active() ?? []) {
    yield `${node.name} keeps a ref of ${sandbox_id}`;
  }
  for (const { id, value } of node.daemon?.state.catalog.list("cluster") ?? []) {
    if (id.startsWith(OWNER_PREFIX) && value) yield `${id} stays: ${JSON.stringify(value)}`;
  }
}

export const durable: Scenario = {
  ...operations,
  start(sim) {
    const { world } = sim;
    const { nodes } = getDrawn(sim);
    world.hasValidUuids = true;
    for (const node of nodes) node.machine.beforePowerOff = () => loseRunning(sim, node);
    const countPauses = (node: DaemonNode): number =>
      [...getRun(sim).ledger.pauses.values()].filter(({ owner }) => owner === node).length;
    for (const earliest of [10_000, 25_000]) {
      world.after(world.chance.between(earliest, earliest + 4_000), () => {
        const [busiest] = nodes.toSorted((a, b) => countPauses(b) - countPauses(a));
        if (busiest !== undefined) sim.away(busiest, 0, 10_000);
      });
    }
    const victim = world.chance.pick(nodes);
    world.after(world.chance.between(10_000, 60_000), () => {
      if (!sim.calm && victim.host.up) loseFiles(sim, victim);
    });
  },
  work(sim, started) {
    const node = started as DaemonNode;
    const drawn = getDrawn(sim);
    const { chance } = sim.world;
    node.daemon?.state.cluster.liveness.onChange((name, state) => {
      if (state === "dead") drawn.truth.troubled(name);
    });
    sim.every(node, 400, async () => {
      const context = { requestId: `r${++drawn.calls}`, actor: node.name };
      const send = chance.pick(chance.happens(0.06) ? RARE_REQUESTS : REQUESTS);
      send({ sim, node, context }).catch((error: unknown) => {
        sim.world.note(`${node.name} ${context.requestId}: ${String(error)}`);
        judge(sim, error);
      });
    });
  },
  check(sim) {
    operations.check?.(sim);
    getRun(sim).ledger.check();
  },
  async end(sim) {
    const { nodes, truth } = getDrawn(sim);
    const { ledger } = getRun(sim);
    await awaitNone(sim, 45_000, () => [...findBroken(sim), ...unsettled(nodes, truth)]);
    const context = { requestId: "last", actor: "last" };
    for (const id of ledger.pauses.keys()) {
      for (const node of ledger.findOwners(id))
        await getServices(node).sandboxes.resume(id, {}, context);
    }
    ledger.pauses.clear();
    for (const node of nodes) {
      const { sandboxes } = getServices(node);
      for (const { sandbox_id, stale_copy_of } of sandboxes.listLocal()) {
        if (stale_copy_of !== undefined) sim.world.count("stale copies kept");
        await sandboxes.delete(sandbox_id, context);
      }
    }
    // A former owner tidies a record, and then the owner, each in a round of 30 s.
    await awaitNone(sim, 100_000, () => nodes.flatMap((node) => [...findLeftovers(node)]));
  },
};
