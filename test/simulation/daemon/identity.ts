/**
 * The scenario `identity`: three daemons compete for a few ids and names of sandboxes and volumes,
 * and read paged lists. In half of the seeds the network works and one host at a time is down, so
 * there must never be a duplicate. The others have every fault, and must refuse their duplicates.
 */
import {
  isAppError,
  sandboxKeys,
  type CallContext,
  type SandboxInfo,
  type Services,
} from "../../../src/domain/index.ts";
import { NO_FAULTS, type Scenario, type Simulation } from "../simulation.ts";
import { DaemonNode } from "./daemon-node.ts";

const KEYS = ["one", "two", "three", "four"];
/** Enough for the failure detector and the gossip to recover from one absence before the next. */
const RECOVERY_MS = 8_000;
/** Time at which the last partition begins, and from which nodes want keys that nobody has had. */
const PARTITION_MS = 26_000;

const nodesOf = (sim: Simulation) => sim.nodes as unknown as readonly DaemonNode[];
/** The only seeds in which the scenario itself causes all faults. */
const isOrderly = ({ world }: Simulation): boolean => world.faults.lateMs === 0;

/** What a node has, also while it is down. A start that a crash has interrupted is undone. */
export function sandboxesOf({ daemon, disk }: DaemonNode): readonly SandboxInfo[] {
  if (daemon !== undefined) return daemon.runtime.sandboxes.list();
  const rows = [...disk.rows.local].filter(([key]) => key.startsWith("sandbox\0"));
  return rows.map(([, row]) => row as SandboxInfo).filter(({ status }) => status !== "STARTING");
}

const volumesOf = ({ machine }: DaemonNode): string[] =>
  [...machine.volumeFiles.keys()].flatMap((path) => /([^/]+)\.ext4$/.exec(path)?.[1] ?? []);

/** The nodes that have each key. */
function holders(sim: Simulation): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (const node of nodesOf(sim)) {
    const keys = [
      ...sandboxesOf(node).flatMap((one) => sandboxKeys(one).map((key) => `sandbox ${key}`)),
      ...volumesOf(node).map((name) => `volume ${name}`),
    ];
    for (const key of keys) found.set(key, [...(found.get(key) ?? []), node.name]);
  }
  return found;
}

interface Request {
  readonly sim: Simulation;
  readonly node: DaemonNode;
  readonly services: Services;
  readonly context: CallContext;
  /** Changes slowly, so that nodes often want the same key at the same time. */
  readonly key: string;
}

async function run({ sim, services, context, key }: Request): Promise<void> {
  const [template] = services.templates.list({}).items;
  if (template === undefined) return;
  const wanted = sim.world.chance.pick([{ sandbox_id: key }, { name: key }, { name: key }, {}]);
  await services.sandboxes.run({ template_id: template.template_id, ...wanted }, context);
  sim.world.count("sandboxes started");
}

async function remove({ sim, node, services, context }: Request): Promise<void> {
  const own = sandboxesOf(node).filter(({ status }) => status !== "STARTING");
  if (own.length === 0 || (own.length < 3 && sim.world.chance.happens(0.5))) return;
  await services.sandboxes.delete(sim.world.chance.pick(own).sandbox_id, context);
}

async function createVolume({ sim, services, context, key }: Request): Promise<void> {
  await services.volumes.create({ name: key }, context);
  sim.world.count("volumes created");
}

async function removeVolume({ sim, node, services, context }: Request): Promise<void> {
  const own = volumesOf(node);
  if (own.length > 0) await services.volumes.delete(sim.world.chance.pick(own), context);
}

const describe = ({ node_id, sandbox_id, created_at }: SandboxInfo): string =>
  `${sandbox_id}@${node_id} of ${created_at}`;

/** Pages have each sandbox once, and all that existed throughout on the nodes that responded. */
async function list({ sim, services }: Request): Promise<void> {
  const existing = () => nodesOf(sim).flatMap(sandboxesOf);
  const before = new Set(existing().map(describe));
  const filter = { cluster: true, limit: 1 + sim.world.chance.below(3) };
  const seen: string[] = [];
  const silent = new Set<string>();
  let page = await services.sandboxes.list(filter);
  for (;;) {
    seen.push(...page.items.map(describe));
    for (const { node_id } of page.unanswered ?? []) silent.add(node_id);
    if (page.items.some(({ unreachable }) => unreachable)) sim.world.count("unreachable listed");
    if (page.next_token === undefined) break;
    page = await services.sandboxes.list({ ...filter, next_token: page.next_token });
  }
  if (new Set(seen).size < seen.length) sim.fail(`a list repeats a sandbox: ${seen.join(", ")}`);
  // A row on the disk of a node that is down may be one whose deletion it had begun.
  const isUp = (name: string) => nodesOf(sim).some((one) => one.name === name && one.daemon);
  const missing = existing()
    .filter(({ node_id }) => !silent.has(node_id) && isUp(node_id))
    .map(describe)
    .filter((one) => before.has(one) && !seen.includes(one));
  if (missing.length > 0) sim.fail(`a list misses ${missing.join(", ")}`);
  sim.world.count("lists read");
}

const REQUESTS = [run, run, run, remove, remove, createVolume, removeVolume, list];

/** Takes one host down at a time. */
function crashInTurns(sim: Simulation): void {
  const { chance } = sim.world;
  const downMs = chance.between(100, 12_000);
  sim.world.after(RECOVERY_MS, () => {
    if (sim.calm) return;
    sim.kill(chance.pick(sim.nodes), downMs, downMs);
    sim.world.after(downMs, () => crashInTurns(sim));
  });
}

/** Keeps one node apart until the faults end, so that duplicates remain. */
function partition(sim: Simulation): void {
  if (sim.calm) return;
  for (const other of ["a", "b"]) {
    sim.network.cut("c", other);
    sim.network.cut(other, "c");
  }
  // Other faults heal all cuts.
  sim.world.after(20, () => partition(sim));
}

/** When the faults have ended, every node finds the one holder of a key, or refuses to choose. */
async function checkLookups(sim: Simulation): Promise<void> {
  for (const [text, names] of holders(sim)) {
    const [kind, key = ""] = text.split(" ");
    if (names.length > 1) sim.world.count("duplicates");
    for (const { daemon, name } of nodesOf(sim)) {
      if (daemon === undefined) return sim.fail(`${name} is down`);
      const finding =
        kind === "volume"
          ? daemon.core.services.volumes.get(key).then(({ node_id }) => node_id)
          : daemon.runtime.sandboxRpc.find(key).then(({ location }) => location?.nodeId);
      const found = await finding.catch((error: unknown) => {
        if (!isAppError(error, "name_ambiguous")) throw error;
        return (error.meta["candidates"] as { node_id: string }[]).map((one) => one.node_id).join();
      });
      if (found !== names.join())
        sim.fail(`${name} finds ${text} on ${found}, not ${names.join()}`);
    }
  }
}

function checkInventories(sim: Simulation): void {
  const format = (
    sandboxes: readonly Pick<SandboxInfo, "sandbox_id" | "status">[],
    names: string[],
  ) => [...sandboxes.map((one) => `${one.sandbox_id} ${one.status}`), ...names].sort().join(", ");
  for (const owner of nodesOf(sim)) {
    const truth = format(sandboxesOf(owner), volumesOf(owner));
    for (const { daemon, name } of nodesOf(sim)) {
      const inventory = daemon?.state.inventory;
      const volumes = inventory?.volumes(owner.name).map((one) => one.name) ?? [];
      const known = format(inventory?.sandboxes(owner.name) ?? [], volumes);
      if (known !== truth) sim.fail(`${name} thinks that ${owner.name} has ${known}, not ${truth}`);
    }
  }
}

export const identity: Scenario = {
  members: 3,
  voters: () => ["a", "b", "c"],
  // Longer than the period in which the inventory repeats failed writes.
  calmMs: 45_000,
  restarts: true,
  faults: (chance) =>
    chance.next() < 0.5 ? { ...NO_FAULTS, latencyMs: 60, skewMs: 2_000 } : { skewMs: 2_000 },
  node: (sim, name, config) =>
    new DaemonNode(sim.world, sim.network, name, config, sim.onMerge, () => sim.nodes, {
      sessionTerm: 2,
      artifactGraceMs: 10_000,
      jobDeadlineMs: 60_000,
      trouble: { effects: 0 },
      builds: new Set(),
      events: {
        fail: (what) => sim.fail(what),
        removesBytes: () => undefined,
        removesSnapshot: () => undefined,
      },
    }),
  start(sim) {
    if (isOrderly(sim)) crashInTurns(sim);
    else sim.world.after(PARTITION_MS, () => partition(sim));
  },
  work(sim, started) {
    const node = started as DaemonNode;
    const services = node.daemon?.core.services;
    if (services === undefined) return;
    const context = { requestId: "identity", actor: node.name };
    const source = { source_image_ref: "registry.sim/app:1", writable_layer_size: "1Gi" };
    sim.every(node, 1_000, async () => {
      const isFirst = node.name === "a" && services.jobs.list({}).items.length === 0;
      if (isFirst) await services.templates.createFromImage(source, context);
    });
    const request = async () => {
      const { now } = sim.world;
      const prefix = now > PARTITION_MS ? "late-" : "";
      const key = prefix + (KEYS[Math.floor(now / 700) % KEYS.length] ?? "");
      const operation = sim.world.chance.pick(REQUESTS);
      await operation({ sim, node, services, context, key }).catch((error: unknown) => {
        if (isAppError(error) && error.code !== "internal")
          sim.world.count(`refused: ${error.code}`);
        else sim.fail(`${operation.name} failed with ${String(error)}`);
      });
    };
    for (let caller = 0; caller < 2; caller++) sim.every(node, 300, request);
  },
  check(sim) {
    if (!isOrderly(sim)) return;
    for (const [key, names] of holders(sim)) {
      if (names.length > 1) sim.fail(`${key} exists twice: on ${names.join(" and ")}`);
    }
  },
  async end(sim) {
    checkInventories(sim);
    await checkLookups(sim);
  },
};
