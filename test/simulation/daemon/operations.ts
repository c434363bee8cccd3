/**
 * The scenario `operations`: three daemons get random requests while hosts crash, stop and are cut
 * off, disks are full, effects fail, and daemons die during a write.
 */
import {
  OWNER_PREFIX,
  isAppError,
  type CallContext,
  type ClusterConfig,
  type Services,
  type SandboxInfo,
  type TemplateRecord,
  type StorageOptions,
} from "../../../src/domain/index.ts";
import type { Write } from "../disk.ts";
import type { Scenario, Simulation } from "../simulation.ts";
import { DaemonNode } from "./daemon-node.ts";
import { forgottenLogs, unsettled, useless } from "./settled.ts";
import { Truth } from "./truth.ts";

interface Drawn {
  readonly truth: Truth;
  readonly nodes: readonly DaemonNode[];
  /** Probability of a daemon's death around a flush that belongs to an operation. */
  deaths: number;
  readonly trouble: { effects: number };
  /** Completed requests, which may be repeated. */
  readonly requests: { sandboxId: string; id: string; snapshot: string }[];
  /** Confirmed results that no later request has undone. */
  readonly promised: Map<string, "deleted" | "there">;
  calls: number;
  /** Options of the next template. */
  options: () => StorageOptions;
}

const worlds = new WeakMap<Simulation, Drawn>();
const IMAGES = ["registry.sim/app:1", "registry.sim/app:2"];
const MAX_TEMPLATES = 4;
const MAX_SANDBOXES = 3;
/** Part of the 30 s after which everything is settled. The rest is checked more closely. */
const CALM_MS = 25_000;

export function getDrawn(sim: Simulation): Drawn {
  const known = worlds.get(sim);
  if (known !== undefined) return known;
  const { chance } = sim.world;
  const nodes = () => sim.nodes as unknown as readonly DaemonNode[];
  const drawn: Drawn = {
    truth: new Truth(sim.world, nodes, (what) => sim.fail(what)),
    get nodes() {
      return nodes();
    },
    deaths: chance.happens(0.5) ? 0 : chance.between(0.002, 0.03),
    trouble: { effects: chance.happens(0.5) ? 0 : chance.between(0.002, 0.05) },
    requests: [],
    promised: new Map(),
    calls: 0,
    options: () => ({}),
  };
  worlds.set(sim, drawn);
  return drawn;
}

/** Rows that record the progress of an operation. A daemon's death is most interesting there. */
const concerns = (writes: readonly Write[]): boolean =>
  writes.some(
    ({ entries, local }) =>
      entries.some(({ kind }) => ["job", "template", "artifact", "replica"].includes(kind)) ||
      entries.some(({ id }) => id.startsWith(OWNER_PREFIX)) ||
      local.some(({ key }) => key.startsWith("move/") || key.startsWith("copies/")) ||
      local.some(({ table }) => ["driver-snapshot", "sandbox", "runtime-ref"].includes(table)),
  );

/** Counts what the node was doing when it died. */
function countDeath(sim: Simulation, name: string): void {
  const { truth } = getDrawn(sim);
  for (const job of truth.activeJobs()) {
    if (job.worked_by !== name && job.node_id !== name) continue;
    sim.world.count(`killed in ${job.operation}/${job.phase}`);
  }
  for (const { deletion } of truth.templates()) {
    if (deletion?.node_id === name) sim.world.count("killed in DELETE");
  }
}

/** The exit of a daemon leaves its VMs running; the crash of a host does not. */
export function die(sim: Simulation, node: DaemonNode, isPower: boolean): void {
  countDeath(sim, node.name);
  getDrawn(sim).truth.troubled(node.name);
  if (isPower) node.machine.powerOff();
}

export const operationNode = (sim: Simulation, name: string, config: ClusterConfig): DaemonNode => {
  const drawn = getDrawn(sim);
  const { truth, trouble } = drawn;
  const node = new DaemonNode(sim.world, sim.network, name, config, sim.onMerge, () => sim.nodes, {
    sessionTerm: sim.world.chance.pick([2, 8]),
    artifactGraceMs: sim.world.chance.pick([0, 2_000, 10_000]),
    jobDeadlineMs: 60_000,
    trouble,
    builds: truth.builds,
    events: {
      fail: (what) => sim.fail(what),
      removesBytes: (at, _digest, artifactId) => truth.removesBytes(at, artifactId),
      removesSnapshot: (at, snapshot) => truth.removesSnapshot(at, snapshot),
    },
  });
  node.disk.diesAt = (_moment, writes) => {
    if (sim.calm || !concerns(writes) || !sim.world.chance.happens(drawn.deaths)) return false;
    sim.world.count("deaths at a write");
    die(sim, node, sim.world.chance.happens(0.2));
    sim.kill(node, 10, 4_000);
    return true;
  };
  const crash = node.crash.bind(node);
  node.crash = () => {
    if (node.host.up) die(sim, node, sim.world.chance.happens(0.3));
    crash();
  };
  return node;
};

/* ---- requests ------------------------------------------------------------------------------ */

interface OperationContext {
  readonly sim: Simulation;
  readonly drawn: Drawn;
  readonly node: DaemonNode;
  readonly services: Services;
  readonly context: CallContext;
}

const listSandboxes = ({ daemon }: DaemonNode): readonly SandboxInfo[] =>
  daemon?.runtime.sandboxes.list() ?? [];

function anySandbox({ drawn, sim }: OperationContext): SandboxInfo | undefined {
  const all = drawn.nodes.flatMap(listSandboxes);
  return all.length === 0 ? undefined : sim.world.chance.pick(all);
}

function anyTemplate(
  { drawn, sim }: OperationContext,
  fits: (template: TemplateRecord) => boolean = () => true,
): TemplateRecord | undefined {
  const all = drawn.truth.templates().filter(fits);
  return all.length === 0 ? undefined : sim.world.chance.pick(all);
}

type Operation = (operationContext: OperationContext) => Promise<unknown>;

const create: Operation = async ({ sim, drawn, services, context }) => {
  const { truth } = drawn;
  const known = new Set([...truth.templates(), ...truth.activeJobs()].map((it) => it.template_id));
  if (known.size >= MAX_TEMPLATES) return;
  const source_image_ref = sim.world.chance.pick(IMAGES);
  await services.templates.createFromImage(
    { source_image_ref, writable_layer_size: "1Gi", ...drawn.options() },
    context,
  );
};

const redo: Operation = async (operationContext) => {
  const { sim, services, context, node } = operationContext;
  const template = anyTemplate(operationContext, ({ kind }) => kind === "template");
  if (template === undefined) return;
  const request = sim.world.chance.pick([
    {},
    {},
    { failed_only: true },
    { memory_only: true },
    { distribution_scope: [node.name] },
  ]);
  await services.templates.redo(template.template_id, request, context);
};

const remove: Operation = async (operationContext) => {
  const { sim, drawn, services, context } = operationContext;
  const template = anyTemplate(operationContext);
  if (template === undefined) return;
  const { template_id: id, kind } = template;
  drawn.promised.delete(id);
  const force = sim.world.chance.happens(0.2);
  if (kind === "snapshot") await services.snapshots.delete(id, {}, context);
  else await services.templates.delete(id, { force }, context);
  drawn.promised.set(id, "deleted");
  sim.world.count("deletions answered");
};

const run: Operation = async (operationContext) => {
  const { sim, services, context, node } = operationContext;
  if (listSandboxes(node).length >= MAX_SANDBOXES) return;
  const template = anyTemplate(operationContext);
  if (template === undefined) return;
  const incarnation = sim.world.chance.pick([
    {},
    {},
    { timeout_s: 5 },
    { timeout_s: 5, on_timeout: "pause", auto_resume: true } as const,
  ]);
  await services.sandboxes.run(
    { template_id: template.template_id, node: "self", ...incarnation },
    context,
  );
  sim.world.count("sandboxes started");
};

/** Any node may get requests for its own sandboxes. */
const pause: Operation = async ({ sim, services, context, node }) => {
  const running = listSandboxes(node).filter(({ status }) => status === "RUNNING");
  if (running.length === 0) return;
  await services.sandboxes.pause(sim.world.chance.pick(running).sandbox_id, {}, context);
  sim.world.count("sandboxes paused");
};

const resume: Operation = async ({ sim, services, context, node }) => {
  const paused = listSandboxes(node).filter(({ status }) => status === "PAUSED");
  if (paused.length === 0) return;
  const { sandbox_id: id } = sim.world.chance.pick(paused);
  // Two requests at once wake it once.
  const both = await Promise.all([1, 2].map(() => services.sandboxes.resume(id, {}, context)));
  const woken = both.filter(({ resumed }) => resumed).length;
  if (woken > 1) sim.fail(`${id} was resumed ${woken} times at once`);
  sim.world.count("sandboxes resumed");
};

const fork: Operation = async ({ sim, services, context, node }) => {
  const own = listSandboxes(node);
  if (own.length === 0 || own.length > MAX_SANDBOXES) return;
  const { sandbox_id: id } = sim.world.chance.pick(own);
  const made = await services.sandboxes.fork(id, { count: 2, timeout_s: 20 }, context);
  for (const { sandbox } of made) if (sandbox !== undefined) sim.world.count("copies started");
};

const end: Operation = async ({ sim, services, context, node }) => {
  const own = listSandboxes(node);
  if (own.length === 0) return;
  await services.sandboxes.delete(sim.world.chance.pick(own).sandbox_id, context);
  sim.world.count("sandboxes ended");
};

const snapshot: Operation = async (operationContext) => {
  const { sim, drawn, services, context } = operationContext;
  const [again] = drawn.requests;
  const repeats = again !== undefined && sim.world.chance.happens(0.2);
  const sandboxId = repeats ? again.sandboxId : anySandbox(operationContext)?.sandbox_id;
  if (sandboxId === undefined) return;
  const id = repeats ? again.id : context.requestId;
  const request = { sandboxId, id, snapshot: repeats ? again.snapshot : "" };
  // Recorded before the response, because two nodes may get the same request at once.
  if (!repeats) drawn.requests.unshift(request);
  const done = await services.snapshots.create(sandboxId, { request_id: id }, context);
  // After a deletion its operations are forgotten, and the same id may be used again.
  const isKept = request.snapshot !== "" && !drawn.truth.gone.has(request.snapshot);
  if (isKept && request.snapshot !== done.snapshot_id) {
    sim.fail(`request ${id} was answered with ${request.snapshot} and ${done.snapshot_id}`);
  }
  request.snapshot = done.snapshot_id;
  sim.world.count(repeats ? "snapshots asked for again" : "snapshots taken");
};

const rollback: Operation = async (operationContext) => {
  const { sim, services, context } = operationContext;
  const target = anyTemplate(operationContext, ({ kind }) => kind === "snapshot");
  if (target === undefined) return;
  const other = anySandbox(operationContext)?.sandbox_id ?? "";
  const sandboxId = sim.world.chance.happens(0.9) ? (target.origin_sandbox_id ?? "") : other;
  await services.snapshots.rollback(sandboxId, { snapshot_id: target.template_id }, context);
  sim.world.count("rollbacks");
};

const acquire: Operation = async (operationContext) => {
  const { sim, drawn, services, context } = operationContext;
  const template = anyTemplate(operationContext);
  if (template === undefined) return;
  const sandbox_id = `ext-${sim.world.chance.below(4)}`;
  const node_id = sim.world.chance.pick(drawn.nodes).name;
  const request = { snapshot_id: template.template_id, sandbox_id, node_id };
  await services.refs.acquire(request, context);
  sim.world.count("refs acquired");
};

const release: Operation = async ({ sim, services, context }) => {
  const sandboxId = `ext-${sim.world.chance.below(4)}`;
  const released = await services.refs.release(sandboxId, "ended", context);
  if (released > 0) sim.world.count("refs released");
};

const cancelJob: Operation = async ({ sim, drawn, services, context }) => {
  const active = drawn.truth.activeJobs();
  if (active.length === 0) return;
  await services.jobs.cancel(sim.world.chance.pick(active).job_id, context);
};

const collect: Operation = ({ services, context }) =>
  services.artifacts.collectGarbage({ dryRun: false }, context);

const OPERATIONS: readonly (readonly [weight: number, operation: Operation])[] = [
  [3, create],
  [2, redo],
  [3, remove],
  [4, run],
  [2, end],
  [2, pause],
  [3, resume],
  [1, fork],
  [4, snapshot],
  [3, rollback],
  [3, acquire],
  [3, release],
  [1, cancelJob],
  [1, collect],
];
const OPERATION_NAMES = new Map(OPERATIONS.map(([, operation]) => [operation, operation.name]));
const WEIGHTS = OPERATIONS.flatMap(([weight, operation]) =>
  Array.from({ length: weight }, () => operation),
);

/** Every error response has a reason that lets the caller react. */
export function judge(sim: Simulation, error: unknown): void {
  if (isAppError(error) && error.code !== "internal") {
    sim.world.count(`refused: ${error.code}`);
    return;
  }
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  // A host with a full or broken disk responds with its own error.
  if (/ENOSPC|EIO/.test(text)) return sim.world.count("refused: disk");
  sim.fail(`an operation failed with ${text}`);
}

export const operations: Scenario = {
  members: 3,
  voters: () => ["a", "b", "c"],
  calmMs: CALM_MS,
  restarts: true,
  faults: (chance) => ({ skewMs: chance.next() < 0.7 ? 2_000 : 3_600_000 }),
  node: operationNode,
  hear: (sim, at, entry) => getDrawn(sim).truth.hear(at, entry),
  work(sim, started) {
    const node = started as DaemonNode;
    const drawn = getDrawn(sim);
    const { daemon } = node;
    if (daemon === undefined) return;
    const { liveness } = daemon.state.cluster;
    liveness.onChange((name, state) => {
      if (state === "dead") drawn.truth.troubled(name);
    });
    sim.every(node, 400, async () => {
      const operation = sim.world.chance.pick(WEIGHTS);
      const requestId = `r${++drawn.calls}`;
      const context = { requestId, actor: node.name };
      const { services } = daemon.core;
      // Callers stop waiting after a while, but the operation continues.
      const timeout = new Promise<void>((resolve) => {
        node.host.later(sim.world.chance.between(1_000, 20_000), resolve);
      });
      const what = `${node.name} ${requestId} ${OPERATION_NAMES.get(operation) ?? ""}`;
      sim.world.note(`${what} is asked`);
      const outcome = operation({ sim, drawn, node, services, context }).then(
        () => sim.world.note(`${what} is done`),
        (error: unknown) => {
          sim.world.note(`${what}: ${String(error)}`);
          judge(sim, error);
        },
      );
      await Promise.race([outcome, timeout]);
    });
  },
  check: (sim) => getDrawn(sim).truth.check(),
  calm: (sim) => void (getDrawn(sim).trouble.effects = 0),
  async end(sim) {
    const drawn = getDrawn(sim);
    const { truth, nodes, promised } = drawn;
    const passes = (ms: number) =>
      new Promise<void>((resolve) => void sim.world.after(ms, resolve));
    // Sessions are renewed continuously, so the newest ones have not reached every node yet.
    for (let turn = 0; turn < 20 && unsettled(nodes, truth).length > 0; turn++) await passes(250);
    const [first] = unsettled(nodes, truth);
    if (first !== undefined) sim.fail(`not settled after 30 s: ${first}`);
    // A slow round removes unused files every 30 s.
    await passes(15_000);
    const [left] = useless(nodes);
    if (left !== undefined) sim.fail(`left over after 40 s: ${left}`);
    // Compares two rounds of a minute: files that were missing in both are gone.
    await passes(120_000);
    const [lines] = await forgottenLogs(nodes);
    if (lines !== undefined) sim.fail(`left over after three minutes: ${lines}`);
    const there = new Set(truth.templates().map(({ template_id }) => template_id));
    for (const [id, what] of promised) {
      if (what === "deleted" && there.has(id)) sim.fail(`${id} was deleted and is there`);
    }
  },
};
