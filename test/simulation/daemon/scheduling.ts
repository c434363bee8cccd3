/**
 * The scenario `scheduling`: three daemons start sandboxes on each other, and are drained and
 * undrained, with the faults of `operations`.
 */
import {
  CONFIG_ID,
  isAppError,
  type CallContext,
  type ClusterConfig,
  type SandboxInfo,
  type Services,
} from "../../../src/domain/index.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { getDrawn, judge, operations } from "./operations.ts";

const MAX_SANDBOXES = 12;

interface Promises {
  /** Nodes that have confirmed their drain, with the sandboxes that they had then. */
  readonly drained: Map<string, ReadonlySet<string>>;
  /** For each node, how often it has learned that it is not drained. */
  readonly undrains: Map<string, number>;
  /** The sandbox of each request. */
  readonly started: Map<string, string>;
}

const worlds = new WeakMap<Simulation, Promises>();

function getPromises(sim: Simulation): Promises {
  const known = worlds.get(sim) ?? { drained: new Map(), undrains: new Map(), started: new Map() };
  worlds.set(sim, known);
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

const readyTemplate = (sim: Simulation): string | undefined =>
  getDrawn(sim)
    .truth.templates()
    .find(({ status }) => status === "READY" || status === "PARTIALLY_READY")?.template_id;

async function start({ sim, node, services, context }: Request): Promise<void> {
  const { truth, nodes } = getDrawn(sim);
  const template_id = readyTemplate(sim);
  if (template_id === undefined) {
    if (truth.activeJobs().length > 0 || truth.templates().length > 2) return;
    const request = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    await services.templates.createFromImage(request, context);
    return;
  }
  if (nodes.flatMap(listSandboxes).length >= MAX_SANDBOXES) return;
  const wanted = sim.world.chance.pick([
    undefined,
    "any",
    "any",
    sim.world.chance.pick(nodes).name,
  ]);
  const request = {
    template_id,
    node: wanted,
    timeout_s: 5,
    labels: { request: context.requestId },
  };
  const { node_id } = await services.sandboxes.run(request, context);
  if (![undefined, "any", node_id].includes(wanted))
    sim.fail(`started on ${node_id}, not ${wanted}`);
  sim.world.count(node_id === node.name ? "started on the asked node" : "started on another node");
}

async function fork({ sim, node, services, context }: Request): Promise<void> {
  const [one] = listSandboxes(node);
  if (one === undefined || getDrawn(sim).nodes.flatMap(listSandboxes).length >= MAX_SANDBOXES)
    return;
  await services.sandboxes.fork(
    one.sandbox_id,
    { labels: { request: context.requestId } },
    context,
  );
}

async function drain({ sim, services, context }: Request): Promise<void> {
  const { name } = sim.world.chance.pick(getDrawn(sim).nodes);
  await services.cluster.drainNode(name, sim.world.chance.happens(0.35), context);
}

/** What `cluster drain --wait` does. */
async function watch({ sim, services }: Request): Promise<void> {
  const { drained, undrains } = getPromises(sim);
  const { name } = sim.world.chance.pick(getDrawn(sim).nodes);
  const before = undrains.get(name);
  const contents = await services.cluster.contents(name);
  const isConfirmed = contents.responds && contents.drained && contents.pending === 0;
  if (!isConfirmed || undrains.get(name) !== before || drained.has(name)) return;
  drained.set(name, new Set(contents.sandboxes.map(({ sandbox_id }) => sandbox_id)));
  sim.world.count("drains confirmed");
}

/** A drained node leads no job, so jobs wait while all nodes are drained. */
async function keepOneInService(sim: Simulation): Promise<void> {
  const { nodes } = getDrawn(sim);
  const { name, daemon } = nodes[0]!;
  const services = daemon?.core.services;
  if (!nodes.every((node) => services?.nodes.get(node.name).drained)) return;
  await services?.cluster.drainNode(name, false, { requestId: "undrain", actor: name });
}

const REQUESTS = [start, start, start, start, start, start, fork, drain, watch, watch];

export const scheduling: Scenario = {
  ...operations,
  hear(sim, at, entry) {
    operations.hear?.(sim, at, entry);
    if (entry.kind !== "cluster" || entry.id !== CONFIG_ID) return;
    if ((entry.value as ClusterConfig | undefined)?.members[at]?.drained === true) return;
    const { drained, undrains } = getPromises(sim);
    drained.delete(at);
    undrains.set(at, (undrains.get(at) ?? 0) + 1);
  },
  work(sim, started) {
    const node = started as DaemonNode;
    const drawn = getDrawn(sim);
    const { daemon } = node;
    if (daemon === undefined) return;
    daemon.state.cluster.liveness.onChange((name, state) => {
      if (state === "dead") drawn.truth.troubled(name);
    });
    // Requests overlap: none waits for the one before it.
    sim.every(node, 250, async () => {
      const context = { requestId: `r${++drawn.calls}`, actor: node.name };
      const send = sim.world.chance.pick(REQUESTS);
      sim.world.note(`${node.name} ${context.requestId} ${send.name}`);
      send({ sim, node, services: daemon.core.services, context }).catch((error: unknown) => {
        sim.world.note(`${node.name} ${context.requestId}: ${String(error)}`);
        judge(sim, error);
      });
    });
  },
  check(sim) {
    operations.check?.(sim);
    const { drained, started } = getPromises(sim);
    for (const node of getDrawn(sim).nodes) {
      for (const { sandbox_id: id, labels, status } of listSandboxes(node)) {
        if (status !== "RUNNING") continue;
        if (drained.get(node.name)?.has(id) === false) {
          sim.fail(`${id} was started on ${node.name}, which had confirmed its drain`);
        }
        const { request } = labels;
        if (request === undefined) continue;
        if ((started.get(request) ?? id) !== id) sim.fail(`${request} has started two sandboxes`);
        started.set(request, id);
      }
    }
  },
  /** No node stays without sandboxes for a reason that has passed. */
  async end(sim) {
    await keepOneInService(sim);
    await operations.end?.(sim);
    const template_id = readyTemplate(sim);
    for (const { name, daemon } of getDrawn(sim).nodes) {
      const services = daemon?.core.services;
      if (template_id === undefined || services === undefined) continue;
      const canStart = services.templates
        .replicas(template_id)
        .some(({ status, node_id }) => status === "READY" && !services.nodes.get(node_id).drained);
      const context = { requestId: `last-${name}`, actor: name };
      await services.sandboxes.run({ template_id }, context).catch((error: unknown) => {
        if (canStart || !isAppError(error)) sim.fail(`${name} starts nothing: ${String(error)}`);
      });
    }
  },
};
