/** Compares what a daemon says with what its host has, once the faults have ended. */
import { basename } from "node:path";
import { listServedMounts, listVolumeNames, type SandboxInfo } from "../../../src/domain/index.ts";
import type { Client } from "./client.ts";
import { HEALTH_INTERVAL_MS, NAMED } from "./requests.ts";

const POLL_MS = 500;
/** Longer than the period in which the daemon surveys its sandboxes. */
const STABLE_MS = 6_000;
/** An abandoned temporary guest has an idle timeout of 30 s. */
const SETTLE_MS = 90_000;

const STATUS = {
  absent: "DELETED",
  stopped: "STOPPED",
  paused: "PAUSED",
  idle: "RUNNING",
  command: "RUNNING",
};

function* checkSandbox(client: Client, info: SandboxInfo): Generator<string> {
  const { sandbox_id: id, status, main, lease, delete_when, stop_keeps } = info;
  const state = client.observe(id);
  if (status !== STATUS[state]) yield `${id} says ${status}, and is ${state}`;
  if (info.wanted !== undefined && state !== "paused") yield `the start of ${id} does not end`;
  if (lease !== undefined && state !== "paused") yield `${id} keeps a lease that nobody holds`;
  if (state === "stopped" && delete_when !== undefined && stop_keeps !== true)
    yield `${id} has stopped, and is not deleted`;
  const { memory, sandbox } = client.node.machine.vms.get(id) ?? {};
  if (memory === undefined) return;
  if (
    listVolumeNames({ volumes: sandbox?.volumes }).join() !==
    listVolumeNames({ volumes: info.volumes }).join()
  )
    yield `${id} has other disks than it says`;
  if (main === undefined) return;
  if (state === "idle" && main.pending !== true)
    yield `${id} says that its command runs, and is idle`;
  if (state !== "command") return;
  if (main.pending === true) yield `${id} says that its command is pending, and runs it`;
  if (client.core.guests.readConfig(id).main?.health_check === undefined) return;
  const isProbed = client.sim.world.now - (memory.probedAt ?? -Infinity) < 2 * HEALTH_INTERVAL_MS;
  if (!isProbed || main.health !== "healthy") yield `${id} gets no health checks`;
}

function* findLeaks({ node, core }: Client, infos: readonly SandboxInfo[]): Generator<string> {
  const { vms, paused, stopped, volumeFiles } = node.machine;
  const ids = infos.map(({ sandbox_id }) => sandbox_id);
  for (const id of [...vms.keys(), ...paused.keys(), ...stopped.keys()]) {
    if (!ids.includes(id)) yield `the guest ${id} has no sandbox`;
  }
  // A sandbox that is paused with its memory may have open files in the temporary guest.
  const hasPrograms = ({ sandbox_id: id, pause_mode }: SandboxInfo) =>
    vms.has(id) || (paused.has(id) && pause_mode !== "filesystem");
  const isServed = infos.some((info) => hasPrograms(info) && listServedMounts(info).length > 0);
  if (!isServed && infos.some(({ purpose }) => purpose !== undefined))
    yield "a temporary guest is left";
  const needed = infos.flatMap(listVolumeNames);
  const images = [...volumeFiles.keys()].filter((path) => path.endsWith(".ext4"));
  // The file of a project's volume begins with the project's name.
  const present = images.map((path) => basename(path, ".ext4").replace(/^.*\./, ""));
  if (present.some((name) => name !== NAMED.name && !needed.includes(name)))
    yield "an anonymous volume is left";
  if (needed.some((name) => !present.includes(name))) yield "a sandbox has lost a volume";
  for (const { name, members } of core.services.networks.list()) {
    if (
      members.some(({ sandbox_id, node_id }) => node_id === node.name && !ids.includes(sandbox_id))
    )
      yield `the network ${name} keeps a member that is gone`;
  }
}

function* findProblems(client: Client): Generator<string> {
  const infos = client.sandboxes.listLocal();
  for (const info of infos) yield* checkSandbox(client, info);
  yield* findLeaks(client, infos);
}

/**
 * Waits until the invariants have held for a while.
 * @param findOwnProblem a further invariant
 * @throws Error with the problem that remains
 */
export async function settle(
  client: Client,
  findOwnProblem: () => string | undefined = () => undefined,
  stableMs = STABLE_MS,
): Promise<void> {
  const { world } = client.sim;
  const began = world.now;
  for (let since = began; ; await client.sleep(POLL_MS)) {
    await client.awaitDaemon();
    const problem = findOwnProblem() ?? [...findProblems(client)][0];
    if (problem === undefined && world.now - since >= stableMs) return;
    if (problem === undefined) continue;
    if (world.now - began > SETTLE_MS) throw new Error(problem);
    since = world.now;
  }
}

/** Deletes all sandboxes of users, after which nothing of them may be left. */
export async function deleteAll(client: Client): Promise<void> {
  const { sandboxes, context } = client;
  for (const { sandbox_id: id, purpose, delete_when } of sandboxes.listLocal()) {
    if (purpose !== undefined) continue;
    if (delete_when !== undefined && client.observe(id) === "command") client.endCommand(id);
    else await client.attempt(() => sandboxes.delete(id, context(), { volumes: true }));
  }
  await settle(
    client,
    () =>
      sandboxes.listLocal().map((info) => `${info.purpose ?? info.sandbox_id} is not deleted`)[0],
    0,
  );
}
