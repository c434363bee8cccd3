/** Sends requests to a daemon whose guests have agents, causes faults, and looks at its host. */
import { errorText, type CallContext } from "../../../src/domain/index.ts";
import { DaemonNode } from "../daemon/daemon-node.ts";
import { endGuest } from "../daemon/guest.ts";
import type { Write } from "../disk.ts";
import { NAMES, NO_FAULTS, type Scenario, type Simulation } from "../simulation.ts";

/** What the host really has of a sandbox. An `idle` guest runs no command. */
export type GuestState = "absent" | "stopped" | "paused" | "idle" | "command";
/** `cut off`: the daemon died before its response. */
export type Response = "done" | "failed" | "cut off";

const POLL_MS = 20;
const LIMIT_MS = 200_000;

export class Client {
  readonly sim: Simulation;
  readonly node: DaemonNode;
  #requests = 0;

  constructor(sim: Simulation, node: DaemonNode) {
    this.sim = sim;
    this.node = node;
  }

  get core() {
    if (this.node.daemon === undefined) throw new Error(`${this.node.name} has no daemon`);
    return this.node.daemon.core;
  }

  get sandboxes() {
    return this.core.services.sandboxes;
  }

  context = (): CallContext => ({
    requestId: `${this.node.name}-${++this.#requests}`,
    actor: "client",
  });

  sleep = (ms: number) => new Promise<void>((resolve) => this.sim.world.after(ms, resolve));

  async until(what: string, isDone: () => boolean): Promise<void> {
    for (let waitedMs = 0; !isDone(); waitedMs += POLL_MS) {
      if (waitedMs > LIMIT_MS) throw new Error(`waited in vain for ${what}`);
      await this.sleep(POLL_MS);
    }
  }

  awaitDaemon = () => this.until("the daemon", () => this.node.daemon !== undefined);

  async attempt(request: () => Promise<unknown>): Promise<Response> {
    await this.awaitDaemon();
    const { daemon } = this.node;
    let response: Response | undefined;
    request().then(
      () => (response = "done"),
      (error: unknown) => {
        this.sim.world.note(`a request fails: ${errorText(error)}`);
        response = "failed";
      },
    );
    await this.until("a response", () => response !== undefined || this.node.daemon !== daemon);
    return response ?? "cut off";
  }

  /** The next daemon starts by itself. */
  killDaemon(): void {
    this.sim.kill(this.node, 200, 600);
  }

  cutPower(): void {
    this.sim.world.note(`${this.node.name} loses its power`);
    this.killDaemon();
    this.node.machine.powerOff();
  }

  /** Lets the command of a sandbox fail. */
  endCommand(id: string): void {
    const { machine } = this.node;
    const vm = machine.vms.get(id);
    if (vm !== undefined) endGuest(machine, vm, 1);
  }

  observe(id: string): GuestState {
    const { vms, paused, stopped } = this.node.machine;
    const { memory } = vms.get(id) ?? {};
    if (memory)
      return !memory.exit && (memory.command ?? memory.runsTemplateCommand) ? "command" : "idle";
    if (paused.has(id)) return "paused";
    return stopped.has(id) ? "stopped" : "absent";
  }
}

function describeWrites(writes: readonly Write[]): string {
  const names = writes.flatMap(({ entries, local }) => [
    ...local.map(({ table }) => table),
    ...entries.map(({ kind }) => `${kind} entry`),
  ]);
  return [...new Set(names)].join(", ");
}

/** Only the script causes faults. It gets a client of the first node. */
export const createStartScenario = (
  script: (client: Client) => Promise<void>,
  members = 1,
): Scenario => ({
  members,
  voters: () => NAMES.slice(0, members),
  faults: () => ({ ...NO_FAULTS, skewMs: 0 }),
  runMs: 0,
  calmMs: 0,
  restarts: true,
  work: () => undefined,
  node(sim, name, config) {
    const { world, network, onMerge } = sim;
    world.hasValidUuids = true;
    const node = new DaemonNode(world, network, name, config, onMerge, () => sim.nodes, {
      sessionTerm: 8,
      artifactGraceMs: 10_000,
      jobDeadlineMs: 60_000,
      trouble: { effects: 0 },
      builds: new Set(),
      events: {
        fail: (what) => sim.fail(what),
        removesBytes: () => undefined,
        removesSnapshot: () => undefined,
      },
    });
    node.machine.hasAgents = true;
    node.disk.diesAt = (moment, writes) =>
      node.machine.diesAt(`${moment} write ${describeWrites(writes)}`);
    return node;
  },
  async script(sim) {
    const clients = sim.nodes.map((node) => new Client(sim, node as DaemonNode));
    for (const client of clients) await client.awaitDaemon();
    await script(clients[0]!);
  },
});
