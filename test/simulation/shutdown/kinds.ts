/** The work that a shutdown may meet: every kind of start, and wakes, stops, moves and takeovers. */
import type { DriverSleep } from "../../../src/domain/index.ts";
import type { DaemonNode } from "../daemon/daemon-node.ts";
import { Client } from "../starts/client.ts";
import { START_KINDS, SUBJECT, type StartKind } from "../starts/kinds.ts";
import {
  planContainer,
  planPlain,
  toAnonymous,
  type ContainerOptions,
} from "../starts/requests.ts";

export interface ShutdownKind extends StartKind {
  /** Present for a cluster of a, b and c: the groups of hosts that shut down together. */
  readonly hosts?: readonly (readonly string[])[];
  /** A fault at the first step of that name, which belongs to the work itself. */
  readonly fault?: { readonly step: string; cause(client: Client): void };
  /** A sandbox that the work has not reached runs only at its next use. */
  readonly needsUse?: boolean;
}

export const listClients = ({ sim }: Client): Client[] =>
  sim.nodes.map((node) => new Client(sim, node as DaemonNode));

async function runPlain(client: Client, options: ContainerOptions = {}): Promise<void> {
  const request = await planPlain(client, SUBJECT);
  await client.sandboxes.run({ ...request, ...options }, client.context());
}

async function runContainer(client: Client): Promise<void> {
  const { sandboxes, context } = client;
  const request = await planContainer(client, SUBJECT, { mounts: [toAnonymous("own")] });
  await sandboxes.run(request, context());
  await sandboxes.start(SUBJECT, {}, context());
}

async function runPaused(client: Client, options?: ContainerOptions): Promise<void> {
  await runPlain(client, options);
  await client.sandboxes.pause(SUBJECT, {}, client.context());
}

/** The driver reports the guest as idle until it sleeps. */
async function runAsleep(client: Client): Promise<void> {
  const { driver } = client.node.daemon!.runtime;
  const idle = { cpuMs: 0, networkBytes: 0, hasConnections: false, unusedMs: 60_000 };
  const activities = new Map([[SUBJECT, idle]]);
  const sleep: DriverSleep = {
    readActivities: async () => activities,
    begin: (sandboxId) => driver.pause({ sandboxId }).then(() => activities.delete(sandboxId)),
    adopt: async () => undefined,
    end: async () => undefined,
    onDemand: () => undefined,
  };
  Object.assign(driver, { sleep, capabilities: { ...driver.capabilities, sleep: true } });
  await runPlain(client, { sleep_after_s: 1 });
  await client.until("the sleep", () => activities.size === 0);
}

const move = (
  run: (client: Client) => Promise<void>,
  more?: Partial<ShutdownKind>,
): ShutdownKind => ({
  wanted: "command",
  hosts: [["a"], ["b"]],
  ...more,
  async prepare(client) {
    await run(client);
    return () => client.sandboxes.move(SUBJECT, { node: "b" }, client.context());
  },
});

/** Longer than a source waits for its target and then for a quorum. */
const PARTITION_MS = 25_000;

/** The partition outlasts a shutdown, which therefore must not wait for a quorum. */
function partition(client: Client): void {
  const { network, world } = client.sim;
  const nodes = listClients(client).map(({ node }) => node);
  for (const from of nodes)
    for (const to of nodes) if (from !== to) network.cut(from.name, to.name);
  const heal = (): void => {
    if (nodes.some(({ isDraining }) => isDraining)) world.after(1_000, heal);
    else network.heal();
  };
  world.after(PARTITION_MS, heal);
}

/** The host a stays off, and b takes its sandbox over, because c is drained. */
const takeover = (
  run: (client: Client) => Promise<void>,
  more: Partial<ShutdownKind>,
): ShutdownKind => ({
  wanted: "command",
  hosts: [["b"]],
  ...more,
  async prepare(client) {
    const heir = listClients(client)[1]!;
    await client.core.services.cluster.drainNode("c", true, client.context());
    await run(client);
    client.node.crash();
    client.node.machine.powerOff();
    await client.until("the verdict", () => !heir.node.daemon!.state.nodes.get("a")?.healthy);
    return async () => {
      const { sandboxes, context } = heir;
      if (heir.observe(SUBJECT) === "absent")
        await sandboxes.recover(SUBJECT, { accept_data_loss: true }, context());
      if (more.needsUse) await sandboxes.resume(SUBJECT, {}, context());
    };
  },
});

const DURABLE = { durable: true };
export const BEFORE_LOAD = `b: before driver.resume ${SUBJECT}`;

export const SHUTDOWN_KINDS: Readonly<Record<string, ShutdownKind>> = {
  ...START_KINDS,
  wake: {
    wanted: "command",
    needsUse: true,
    async prepare(client) {
      await runAsleep(client);
      return () => client.node.daemon!.runtime.sandboxes.wake(SUBJECT);
    },
  },
  stop: {
    wanted: "stopped",
    isAutomatic: true,
    async prepare(client) {
      await runContainer(client);
      return () => client.sandboxes.stop(SUBJECT, { keep: true }, client.context());
    },
  },

  move: move(runPlain),
  "move-all-hosts": move(runPlain, { hosts: [["a", "b", "c"]] }),
  "move-container": move(runContainer),
  "move-paused": move(runPaused, { wanted: "paused" }),
  "move-durable": move((client) => runPlain(client, DURABLE)),
  "move-failed": move(runPlain, {
    fault: { step: BEFORE_LOAD, cause: ({ node }) => node.machine.worker?.kill() },
  }),
  "move-undecided": move(runPlain, { fault: { step: BEFORE_LOAD, cause: partition } }),
  // The target's next daemon finds a running guest without a row, and the source gets no response.
  "move-unadopted": move(runPlain, {
    fault: {
      step: `b: after driver.resume ${SUBJECT}`,
      cause(client) {
        if (!client.node.isDraining) client.killDaemon();
        partition(client);
      },
    },
  }),

  takeover: takeover(
    async (client) => {
      await runPlain(client, DURABLE);
      await client.core.pauseForShutdown(() => undefined);
    },
    { isAutomatic: true },
  ),
  "takeover-checkpoint": takeover(
    async (client) => {
      await runPaused(client, DURABLE);
      await client.sandboxes.resume(SUBJECT, {}, client.context());
    },
    { needsUse: true },
  ),
};
