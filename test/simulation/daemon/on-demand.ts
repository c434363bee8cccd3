/**
 * The scenario `ondemand`: the requests and faults of `operations` on four daemons, with on-demand
 * templates. Nodes are also drained, and stay down for longer than their copies are awaited.
 */
import {
  CLUSTER,
  isInService,
  type Services,
  type TemplateRecord,
} from "../../../src/domain/index.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import { REPAIR_AFTER_MS, type DaemonNode } from "./daemon-node.ts";
import { getDrawn, judge, operations } from "./operations.ts";

const holds = ({ machine }: DaemonNode, { artifact_id = "" }: TemplateRecord): boolean =>
  [...machine.files.values()].some(({ sidecars }) => sidecars.has(artifact_id));

/** Lists the sandboxes, running or paused, whose image is on another node, with its digest. */
function* listReaders({ machine }: DaemonNode): Iterable<[sandboxId: string, digest: string]> {
  for (const [id, { rootfs }] of [...machine.vms, ...machine.paused]) {
    if (!machine.files.has(rootfs)) yield [id, rootfs];
  }
}

/** An image that a sandbox reads stays on some node, whatever became of its template. */
function checkReaders(sim: Simulation): void {
  const { nodes } = getDrawn(sim);
  for (const node of nodes) {
    for (const [id, digest] of listReaders(node)) {
      if (nodes.some(({ machine }) => machine.files.has(digest))) continue;
      sim.fail(`${id} on ${node.name} reads ${digest}, which no node holds`);
    }
  }
}

/** Lists what is wrong with the copies of a template after all faults have ended. */
function* checkCopies(sim: Simulation, services: Services, template: TemplateRecord) {
  const { nodes, truth } = getDrawn(sim);
  const { template_id: id, desired_nodes: holders, copies = 0, artifact_id = "" } = template;
  const open = nodes.filter(({ name }) => !services.nodes.get(name).drained);
  const staying = open.filter((node) => holders.includes(node.name) && holds(node, template));
  if (staying.length !== Math.min(copies, open.length)) {
    yield `${id} has ${staying.length} of ${copies} copies, with the holders ${holders.join()}`;
  }
  if (open.length < copies) return;
  if (holders.length !== copies) yield `${id} keeps the holders ${holders.join()}`;
  const users = truth.templates().filter((one) => one.artifact_id === artifact_id);
  if (users.some((one) => one !== template)) return;
  for (const node of nodes.filter(({ name }) => !holders.includes(name))) {
    const { catalog } = node.daemon?.state ?? {};
    const isUsed = [...(catalog?.list("replica", { owner: node.name }) ?? [])].some(
      ({ value }) => value?.artifact_id === artifact_id,
    );
    if (holds(node, template) && !isUsed) yield `${node.name} keeps a spare copy of ${id}`;
  }
}

function trouble(sim: Simulation): void {
  const { world } = sim;
  world.after(world.chance.between(3_000, 12_000), () => {
    if (sim.calm) return;
    const { nodes } = getDrawn(sim);
    const node = world.chance.pick(nodes);
    const { services } = world.chance.pick(nodes).daemon?.core ?? {};
    if (world.chance.happens(0.5)) {
      const context = { requestId: "drain", actor: node.name };
      const drained = services?.cluster.drainNode(node.name, world.chance.happens(0.5), context);
      drained?.catch((error: unknown) => judge(sim, error));
    } else if (nodes.every(({ host }) => host.up)) {
      world.count("long outages");
      sim.kill(node, 3 * REPAIR_AFTER_MS, 8 * REPAIR_AFTER_MS);
    }
    trouble(sim);
  });
}

export const ondemand: Scenario = {
  ...operations,
  members: 4,
  start(sim) {
    const { chance } = sim.world;
    getDrawn(sim).options = () => ({ on_demand: true, copies: chance.pick([1, 1, 2, 2, 3]) });
    trouble(sim);
  },
  hear(sim, at, entry) {
    operations.hear?.(sim, at, entry);
    const { kind, owner, value } = entry;
    const fields: Record<string, unknown> = { ...(value as object | undefined) };
    if (owner === at && kind === "replica" && fields["on_demand"] === true) {
      sim.world.count("replicas on demand");
    }
    if (
      owner === CLUSTER &&
      kind === "template" &&
      /is fetching/.test(String(fields["last_error"]))
    )
      sim.world.count("repairs heard");
    if (owner === CLUSTER && kind === "job" && fields["operation"] === "REDO") {
      if (fields["artifact_fresh"] === true) sim.world.count("rebuilds heard");
    }
  },
  check(sim) {
    operations.check?.(sim);
    checkReaders(sim);
  },
  async end(sim) {
    await operations.end?.(sim);
    const { nodes, truth } = getDrawn(sim);
    const templates = truth.templates().filter((one) => one.on_demand && isInService(one));
    const first = nodes[0]?.daemon?.core.services;
    for (const template of templates) {
      for (const wrong of first ? checkCopies(sim, first, template) : []) sim.fail(wrong);
    }
    // Every node starts every template.
    for (const { name, daemon } of nodes) {
      const services = daemon?.core.services;
      if (services === undefined || services.nodes.get(name).drained) continue;
      for (const { template_id } of templates) {
        const context = { requestId: `last-${name}`, actor: name };
        await services.sandboxes.run({ template_id, node: "self" }, context);
      }
    }
  },
};
