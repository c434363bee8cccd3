/**
 * The scenario `volumes`: sandboxes on three daemons take turns with volumes that have copies, with
 * the faults of `operations` and long absences of nodes. Guests write after every step. No takeover
 * is forced, so a volume has one writer, and each writer finds what the last one wrote.
 */
import { createRelay } from "../../../src/daemon/start/relay.ts";
import type { CallContext, Services } from "../../../src/domain/index.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { volumePath } from "./guest-ledger.ts";
import { awaitNone } from "./moves.ts";
import { getDrawn, judge, operations } from "./operations.ts";

const MAX_VOLUMES = 4;

/** The latest content of each volume that a guest has written, by its path. */
const written = new WeakMap<Simulation, Map<string, string>>();

function getWritten(sim: Simulation): Map<string, string> {
  const found = written.get(sim) ?? new Map<string, string>();
  written.set(sim, found);
  return found;
}

interface Request {
  readonly sim: Simulation;
  readonly node: DaemonNode;
  readonly services: Services;
  readonly context: CallContext;
}

const listNames = (sim: Simulation): string[] => [
  ...new Set(
    getDrawn(sim).nodes.flatMap(({ machine }) =>
      [...machine.volumeFiles.keys()].flatMap(
        (path) => /^\/volumes\/(\w+)\.ext4$/.exec(path)?.[1] ?? [],
      ),
    ),
  ),
];

async function create({ sim, node, services, context }: Request): Promise<void> {
  if (listNames(sim).length >= MAX_VOLUMES) return;
  const copies = sim.world.chance.pick([2, 3]);
  await services.volumes.create({ name: context.requestId, node: node.name, copies }, context);
}

async function start({ sim, services, context }: Request): Promise<void> {
  const { truth } = getDrawn(sim);
  const templates = truth.templates();
  const { template_id } = templates.find(({ status }) => status.endsWith("READY")) ?? {};
  if (template_id === undefined) {
    if (truth.activeJobs().length > 0 || templates.length > 3) return;
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    await services.templates.createFromImage(source, context);
    return;
  }
  const names = listNames(sim);
  if (names.length === 0) return;
  const volumes = [{ name: sim.world.chance.pick(names), path: "/data" }];
  await services.sandboxes.run({ template_id, volumes }, context);
  sim.world.count("writers started");
}

/** Makes a request for one of the node's own sandboxes. */
const forSandbox =
  (work: (id: string, request: Request) => Promise<unknown>) =>
  async (request: Request): Promise<void> => {
    const own = request.services.sandboxes.listLocal();
    if (own.length > 0) await work(request.sim.world.chance.pick(own).sandbox_id, request);
  };

/** Finds a volume's node as a request to the API does, and goes on if that is this node. */
const forVolume =
  (work: (name: string, request: Request) => Promise<unknown>) =>
  async (request: Request): Promise<void> => {
    const { sim, node } = request;
    const names = listNames(sim);
    if (names.length === 0 || node.daemon === undefined) return;
    const name = sim.world.chance.pick(names);
    const { runtime, state, core } = node.daemon;
    const deps = { ...state, ...runtime, durability: core.durability };
    if ((await createRelay(deps).findVolumeNode(name)) === undefined) await work(name, request);
  };

const remove = forSandbox((id, { services, context }) => services.sandboxes.delete(id, context));
const REQUESTS = [
  ...[create, start, start, remove, remove, remove, remove],
  forSandbox((id, { services, context }) => services.sandboxes.move(id, {}, context)),
  forVolume((name, { services, context }) => services.volumes.move(name, {}, context)),
  forVolume(async (name, { services, context }) => {
    const [oldest] = (await services.volumes.get(name)).snapshots ?? [];
    if (oldest === undefined) await services.volumes.createSnapshot(name, {}, context);
    else await services.volumes.deleteSnapshot(name, oldest.name, context);
  }),
];

function write(sim: Simulation): void {
  const contents = getWritten(sim);
  const writers = new Map<string, string>();
  for (const { name, machine } of getDrawn(sim).nodes) {
    for (const path of [...machine.vms.values()].flatMap(({ volumes = [] }) => volumes)) {
      if (writers.has(path)) sim.fail(`${path} has writers on ${writers.get(path)} and ${name}`);
      writers.set(path, name);
      const last = contents.get(path);
      if (last !== undefined && machine.volumeFiles.get(path) !== last) {
        sim.fail(`a guest on ${name} has found an old state of ${path}`);
      }
      const next = String(Number(last ?? 0) + 1).padStart(100, "0");
      contents.set(path, next);
      machine.volumeFiles.set(path, next);
    }
  }
}

/** Lists what differs from the promises, once all faults have ended and no sandbox is left. */
function* findBroken(sim: Simulation): Generator<string> {
  const { nodes } = getDrawn(sim);
  for (const name of listNames(sim)) {
    const path = volumePath(name);
    const owners = nodes.filter(({ machine }) => machine.volumeFiles.has(path));
    if (owners.length !== 1) yield `${name} is on ${owners.length} nodes`;
    for (const { name: owner, daemon, machine } of owners) {
      const last = getWritten(sim).get(path);
      if (last !== undefined && machine.volumeFiles.get(path) !== last) yield `${path} is old`;
      const saved = daemon?.state.inventory.saved;
      const [mark] = saved?.find("volume", name).map((id) => saved.get(id)?.saved) ?? [];
      const wanted = (daemon?.state.volumes.get(name)?.copies ?? 0) - 1;
      const others = mark?.holders.filter((one) => one !== owner) ?? [];
      if (mark?.is_current === true && others.length === wanted) continue;
      yield `${name} on ${owner} lacks copies: ${JSON.stringify(mark)}`;
    }
  }
  for (const path of getWritten(sim).keys()) {
    if (!nodes.some(({ machine }) => machine.volumeFiles.has(path))) yield `${path} is lost`;
  }
}

export const volumeCopies: Scenario = {
  ...operations,
  start(sim) {
    const { world } = sim;
    world.hasValidUuids = true;
    for (const earliest of [8_000, 24_000]) {
      const from = world.chance.between(earliest, earliest + 6_000);
      sim.away(world.chance.pick(getDrawn(sim).nodes), from, from + 10_000);
    }
  },
  work(sim, started) {
    const node = started as DaemonNode;
    const drawn = getDrawn(sim);
    node.daemon?.state.cluster.liveness.onChange((name, state) => {
      if (state === "dead") drawn.truth.troubled(name);
    });
    const counted = new Set<string>();
    const { saved } = node.daemon?.state.inventory ?? {};
    saved?.onChange((id) => {
      const { node_id, committed = "", superseded = [] } = saved.get(id) ?? {};
      if (node_id !== node.name || superseded.length === 0 || counted.has(committed)) return;
      counted.add(committed);
      sim.world.count("volumes taken over");
    });
    sim.every(node, 400, async () => {
      const services = node.daemon?.core.services;
      if (services === undefined) return;
      const context = { requestId: `r${++drawn.calls}`, actor: node.name };
      const send = sim.world.chance.pick(REQUESTS);
      send({ sim, node, services, context }).catch((error: unknown) => {
        sim.world.note(`${node.name} ${context.requestId}: ${String(error)}`);
        judge(sim, error);
      });
    });
  },
  check(sim) {
    operations.check?.(sim);
    write(sim);
  },
  async end(sim) {
    const context = { requestId: "last", actor: "last" };
    // Requests that were under way may still start sandboxes.
    const removeAll = (): string[] =>
      getDrawn(sim).nodes.flatMap(({ daemon }) =>
        (daemon?.core.services.sandboxes.listLocal() ?? []).map(({ sandbox_id }) => {
          daemon?.core.services.sandboxes.delete(sandbox_id, context).catch(() => undefined);
          return `${sandbox_id} stays`;
        }),
      );
    await awaitNone(sim, 120_000, () => [...removeAll(), ...findBroken(sim)]);
  },
};
