/** Shuts a simulated host down in the order of `serve`, and boots it again. */
import { LIMITS } from "../../../src/domain/index.ts";
import type { Vm } from "../daemon/machine.ts";
import type { Client } from "../starts/client.ts";

/** The systemd unit's patience with a shutdown that makes no progress is longer. */
const PAUSE_LIMIT_MS = 75_000;

async function within(client: Client, ms: number, what: string, work: Promise<unknown>) {
  const isLate = await Promise.race([work.then(() => false), client.sleep(ms).then(() => true)]);
  if (isLate) throw new Error(`${what} of ${client.node.name} does not end`);
}

/**
 * @param lingerMs stands for the pauses of other guests, during which the daemon keeps working
 * @returns the guests that the host had saved when its power went off
 */
export async function reboot(client: Client, lingerMs: number): Promise<Map<string, Vm>> {
  const { node, sim } = client;
  const { vms, paused } = node.machine;
  // A signal arrives between two events, and takes effect only in a daemon that has started.
  await client.sleep(0);
  await client.awaitDaemon();
  const { core, closers } = node.daemon!;
  const pausedBefore = new Set(paused.values());
  sim.world.note(`${node.name} shuts down`);
  node.isDraining = true;
  await within(
    client,
    PAUSE_LIMIT_MS,
    "the pause",
    core.pauseForShutdown(() => undefined),
  );
  await client.sleep(lingerMs);
  const stop = async () => {
    for (const close of closers.toReversed()) await close();
  };
  await within(client, LIMITS.shutdownGraceMs, "the daemon", stop());
  for (const id of vms.keys()) sim.fail(`${id} still runs when ${node.name} powers off`);
  for (const [id, vm] of paused) {
    if (!vm.memory && !pausedBefore.has(vm)) sim.fail(`the memory of ${id} is not saved`);
  }
  client.cutPower();
  const saved = new Map(paused);
  await client.awaitDaemon();
  return saved;
}
