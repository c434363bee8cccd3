/**
 * The scenario `shutdown`: runs a kind of work once to list its steps, and then reboots each of
 * its hosts at each step. A seed gives the same run up to the shutdown.
 */
import type { Vm } from "../daemon/machine.ts";
import { simulateCases, type Case } from "../case-series.ts";
import { createStartScenario, type Client, type GuestState } from "../starts/client.ts";
import { settle } from "../starts/invariants.ts";
import { SUBJECT } from "../starts/kinds.ts";
import { BEFORE_LOAD, SHUTDOWN_KINDS, listClients, type ShutdownKind } from "./kinds.ts";
import { reboot } from "./reboot.ts";

/** Time for the writes that follow a response. */
const AFTERMATH_MS = 200;
/** In every second case, the daemon stops only after the work has had the time to end. */
const LINGER_MS = 3_000;
const FIRST_STEP = "the request";
/** A shutdown begins after its step's event, and both sides of a write are in one event. */
const STEPS = /driver\.|guest\.|after write/;
/** Leaves out the votes, the facts of templates, and the host c, which only votes. */
const CLUSTER_STEPS =
  /^[ab]: (.*(driver\.|guest\.|sandbox|runtime-ref|cluster|volume)|(?!.*register).*setting)/;

interface Shutdown {
  readonly at: number;
  readonly hosts: readonly string[];
  readonly lingerMs: number;
}

const isAwake = (state: GuestState): boolean => state === "idle" || state === "command";

/** The hosts that are on when the work begins. */
class Hosts {
  readonly clients: readonly Client[];

  constructor(client: Client) {
    this.clients = listClients(client).filter(({ node }) => node.host.up);
  }

  listStates = (id: string): GuestState[] =>
    this.clients.map((client) => client.observe(id)).filter((state) => state !== "absent");

  observe = (id: string): GuestState => this.listStates(id)[0] ?? "absent";

  listRunning = () => new Map(this.clients.flatMap(({ node }) => [...node.machine.vms]));

  isMoving = (): boolean =>
    this.clients.some(({ node }) =>
      [...node.disk.rows.local.keys()].some((key) => key.startsWith("setting\0move/")),
    );

  /** @param saved guests that, if they run, must have that memory */
  findLostMemory(saved: Iterable<[string, Vm]>): string | undefined {
    for (const [id, { memory }] of saved) {
      // A guest that has ended its command boots again under a restart policy.
      if (memory === undefined || memory.exit || !isAwake(this.observe(id))) continue;
      if (this.listRunning().get(id)?.memory?.bootId !== memory.bootId)
        return `${id} has lost its memory`;
    }
    return undefined;
  }
}

/** @param steps gets the steps of the work */
async function runCase(first: Client, kind: ShutdownKind, steps: string[], shutdown?: Shutdown) {
  const { sim } = first;
  await first.until("the members", () => {
    const nodes = first.node.daemon?.state.nodes.all() ?? [];
    return nodes.filter(({ healthy }) => healthy).length === sim.nodes.length;
  });
  const work = await kind.prepare(first);
  await first.sleep(AFTERMATH_MS);
  const hosts = new Hosts(first);
  const client = hosts.clients[0]!;
  const before = hosts.observe(SUBJECT);
  const bystanders = [...hosts.listRunning()].filter(
    ([id, { memory }]) => id !== SUBJECT && memory?.command !== undefined,
  );
  const moved = kind.hosts ? [...hosts.listRunning()] : [];

  const reboots: Promise<Map<string, Vm>>[] = [];
  const pass = (step: string) => {
    if (steps.push(step) - 1 !== shutdown?.at) return;
    for (const host of hosts.clients) {
      if (shutdown.hosts.includes(host.node.name)) reboots.push(reboot(host, shutdown.lingerMs));
    }
  };
  for (const host of hosts.clients) {
    host.node.machine.onStep = (own) => {
      const step = `${host.node.name}: ${own}`;
      if (step === kind.fault?.step && !steps.includes(step)) kind.fault.cause(host);
      // The target's first vote during its resume begins the commit of a move.
      const isCommit = steps.at(-1) === BEFORE_LOAD && /^b: .*register/.test(step);
      if (STEPS.test(step) && (!kind.hosts || isCommit || CLUSTER_STEPS.test(step))) pass(step);
    };
  }
  sim.world.note("the work begins");
  pass(FIRST_STEP);
  const response = await client.attempt(work);
  if (!shutdown && !kind.fault && response === "failed") throw new Error("the work fails");
  await client.until(
    "the work",
    () => reboots.length > 0 || (hosts.observe(SUBJECT) === kind.wanted && !hosts.isMoving()),
  );
  await client.sleep(AFTERMATH_MS);
  if (shutdown === undefined) return;
  if (reboots.length === 0) throw new Error("the step was not reached");
  const saved = (await Promise.all(reboots)).flatMap((guests) => [...guests]);

  const isOpen = response !== "done" && !kind.isAutomatic;
  if (isOpen && kind.needsUse) {
    for (let tries = 0; tries < 30 && (await client.attempt(work)) !== "done"; tries++)
      await client.sleep(1_000);
  }
  const allowed = [kind.wanted];
  if (isOpen && !kind.needsUse)
    allowed.push(before, ...(kind.replacesGuest ? ["stopped" as const] : []));
  const findProblem = (): string | undefined => {
    // The timer that ends a short command does not survive a pause.
    if (kind.isShort && hosts.observe(SUBJECT) === "command") client.endCommand(SUBJECT);
    if (hosts.isMoving()) return "a move is not settled";
    const [state = "absent", second] = hosts.listStates(SUBJECT);
    if (second !== undefined) return "two hosts have the sandbox";
    if (!allowed.includes(state))
      return `the sandbox is ${state}, not ${allowed.join(" or ")} (request ${response})`;
    if (bystanders.some(([id]) => hosts.observe(id) !== "command"))
      return "another sandbox does not run again";
    // A start may boot a guest without a command again, to give it other disks.
    const kept = saved.filter(([, { memory }]) => !kind.replacesGuest || memory?.command);
    return hosts.findLostMemory([...kept, ...bystanders, ...moved]);
  };
  await Promise.all(hosts.clients.map((host) => settle(host, findProblem)));
}

function* listCases(kind: ShutdownKind, seed: number): Generator<Case> {
  const toCase = (title: string, steps: string[], shutdown?: Shutdown) => {
    const script = async (client: Client) => {
      await runCase(client, kind, steps, shutdown);
      for (const { node } of listClients(client)) node.machine.onStep = undefined;
    };
    return { title, scenario: createStartScenario(script, kind.hosts && 3) };
  };
  const steps: string[] = [];
  yield toCase("without a shutdown", steps);
  for (const [at, step] of steps.entries()) {
    // The steps before a kind's own fault are those of the kind without that fault.
    if (kind.fault && at < steps.indexOf(kind.fault.step)) continue;
    for (const hosts of kind.hosts ?? [["a"]]) {
      const lingerMs = (seed + at) % 2 === 0 ? 0 : LINGER_MS;
      const title = `shutdown of ${hosts.join()} over ${lingerMs} ms at step ${at} (${step})`;
      yield toCase(title, [], { at, hosts, lingerMs });
    }
  }
}

export const simulateShutdowns = (kind: string | undefined, seed: number) =>
  simulateCases(SHUTDOWN_KINDS, kind, seed, listCases);
