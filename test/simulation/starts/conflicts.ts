/** The scenario `start-conflicts`: starts and stops that cannot end as they were requested. */
import assert from "node:assert/strict";
import { AppError } from "../../../src/domain/index.ts";
import { simulateCases } from "../case-series.ts";
import { toCommand } from "../daemon/guest.ts";
import { listClients } from "../shutdown/kinds.ts";
import { reboot } from "../shutdown/reboot.ts";
import { createStartScenario, type Client, type GuestState } from "./client.ts";
import { settle } from "./invariants.ts";
import { SUBJECT } from "./kinds.ts";
import { createDuringMove, createOnSourceDuringMove, restartDuringMove } from "./moving-volumes.ts";
import { NETWORKS, planContainer, type ContainerOptions } from "./requests.ts";

const create = async (client: Client, options?: ContainerOptions) =>
  client.sandboxes.run(await planContainer(client, SUBJECT, options), client.context());
const start = ({ sandboxes, context }: Client, idle?: boolean) =>
  sandboxes.start(SUBJECT, { idle }, context());
const read = ({ sandboxes }: Client) => sandboxes.get(SUBJECT);

const settleAs = (client: Client, wanted: GuestState) =>
  settle(client, () => {
    const state = client.observe(SUBJECT);
    return state === wanted ? undefined : `the sandbox is ${state}, not ${wanted}`;
  });

/** Acts at the next step whose name begins with the text. */
function atStep({ node: { machine } }: Client, text: string, act: () => void): void {
  machine.onStep = (step) => {
    if (!step.startsWith(text)) return;
    machine.onStep = undefined;
    act();
  };
}

async function failResumesOfMove(client: Client): Promise<void> {
  await client.until(
    "the members",
    () => client.node.daemon!.state.nodes.all().filter(({ healthy }) => healthy).length === 3,
  );
  await create(client, { restart: "always" });
  await start(client);
  const findBootId = () => client.node.machine.vms.get(SUBJECT)?.memory?.bootId;
  const bootId = findBootId();
  let canLoad = false;
  for (const { node } of listClients(client)) {
    const { driver } = node.daemon!.runtime;
    const resume = driver.resume.bind(driver);
    driver.resume = (input, options) =>
      canLoad || input.boots
        ? resume(input, options)
        : Promise.reject(new AppError("restore_failed"));
  }
  const { sandboxes, context } = client;
  await assert.rejects(sandboxes.move(SUBJECT, { node: "b" }, context()));
  await client.until("the pause", () => read(client).shutdown_pause !== undefined);
  await sandboxes.setTimeout(SUBJECT, { timeout_s: 3_600 });
  await client.until("the last attempt", () => read(client).shutdown_pause === undefined);
  assert.equal(read(client).status, "PAUSED");
  canLoad = true;
  await sandboxes.resume(SUBJECT, {}, context());
  assert.equal(findBootId(), bootId);
}

async function startIdleDuringStart(client: Client): Promise<void> {
  await create(client);
  atStep(client, "before driver.guest", () => client.node.machine.worker?.kill());
  await assert.rejects(start(client), { code: "driver_unavailable" });
  await assert.rejects(start(client, true), { code: "wrong_status" });
  await settleAs(client, "command");
}

async function stopBeforeBoot(client: Client): Promise<void> {
  const stop = () => client.sandboxes.stop(SUBJECT, {}, client.context());
  await create(client, { main: undefined });
  await stop();
  await client.sleep(1_000);
  atStep(client, "before write sandbox", () => void stop());
  await assert.rejects(start(client), { code: "wrong_status" });
  await settleAs(client, "stopped");
}

async function shutDownDuringLongStop(client: Client): Promise<void> {
  const [{ world }, grace_s] = [client.sim, 70];
  await create(client, { restart: "unless-stopped", ignoresSignals: true });
  await start(client);
  let signals = 0;
  client.node.machine.onStep = (step) => {
    if (step.startsWith("after guest.signalMain")) signals++;
  };
  const began = world.now;
  void client.attempt(() => client.sandboxes.stop(SUBJECT, { grace_s }, client.context()));
  await client.until("the signal", () => signals > 0);
  await reboot(client, 0);
  await client.until("the stop", () => client.observe(SUBJECT) === "stopped");
  assert(world.now - began >= grace_s * 1_000, "the grace period was cut short");
  assert.equal(signals, 1);
  await settleAs(client, "stopped");
}

async function deleteNetworkOfCreation(client: Client): Promise<void> {
  const request = await planContainer(client, SUBJECT, { networks: NETWORKS });
  const { name } = NETWORKS[1]!;
  // The daemon makes no progress after the boot, until it dies.
  client.core.lifecycle.networkMembers.join = () => new Promise(() => undefined);
  void client.attempt(() => client.sandboxes.run(request, client.context()));
  await client.until("the boot", () => client.sandboxes.listLocal()[0]?.status === "RUNNING");
  await client.core.services.networks.delete(name, client.context());
  client.killDaemon();
  await client.awaitDaemon();
  await client.until("the error", () => read(client).restart_error?.includes(name) === true);
  const { networkMembers } = client.core.lifecycle;
  const { join } = networkMembers;
  let joins = 0;
  networkMembers.join = (...input) => {
    joins++;
    return join(...input);
  };
  await client.sleep(10_000);
  assert.equal(joins, 0, "the node keeps trying to join");
  await assert.rejects(start(client), { code: "network_not_found" });
  await client.sandboxes.stop(SUBJECT, {}, client.context());
  await client.core.services.networks.create({ name }, client.context());
  await start(client);
  await settleAs(client, "command");
}

async function refuseMainProcess(client: Client): Promise<void> {
  const { guests } = client.core;
  const { main } = await create(client);
  const config = guests.readConfig(SUBJECT);
  await assert.rejects(guests.start(SUBJECT, { command: ["none"], env: { A: "b" }, main: true }), {
    code: "command_not_found",
  });
  assert.deepEqual([guests.readConfig(SUBJECT), read(client).main], [config, main]);
  await settleAs(client, "idle");
}

async function repeatMainProcess(client: Client): Promise<void> {
  await create(client, { main: undefined });
  const command = toCommand({ paths: [], networkCount: 0 });
  const request = () => client.core.guests.start(SUBJECT, { command, main: true });
  atStep(client, "before guest.launch", () => client.killDaemon());
  await client.attempt(request);
  await settleAs(client, "command");
  await assert.rejects(request(), { code: "wrong_status" });
}

const START_CONFLICTS = {
  "unresumable-move": {
    title: "a guest that cannot resume after its move keeps its memory despite a restart policy",
    scenario: createStartScenario(failResumesOfMove, 3),
  },
  "idle-start": {
    title: "an idle start does not replace the command of an unfinished start",
    scenario: createStartScenario(startIdleDuringStart),
  },
  "cancelled-start": {
    title: "a start that a stop cancels fails",
    scenario: createStartScenario(stopBeforeBoot),
  },
  "long-stop": {
    title: "a stop continues after a shutdown, with the rest of its grace period",
    scenario: createStartScenario(shutDownDuringLongStop),
  },
  "deleted-network": {
    title: "an interrupted creation whose network is gone waits for a request",
    scenario: createStartScenario(deleteNetworkOfCreation),
  },
  "refused-process": {
    title: "a main command that the guest refuses leaves the stored command",
    scenario: createStartScenario(refuseMainProcess),
  },
  "repeated-process": {
    title: "a main command runs once although its request is repeated after a crash",
    scenario: createStartScenario(repeatMainProcess),
  },
  "moving-volume": {
    title: "a new sandbox follows its volume to the move's target",
    scenario: createStartScenario(createDuringMove, 3),
  },
  "moving-volume-source": {
    title: "a new sandbox for the move's source is told where its volume is",
    scenario: createStartScenario(createOnSourceDuringMove, 3),
  },
  "moving-volume-restart": {
    title: "a stopped sandbox fetches its volume back after the move",
    scenario: createStartScenario(restartDuringMove, 3),
  },
};

export const simulateConflicts = (kind: string | undefined, seed: number) =>
  simulateCases(START_CONFLICTS, kind, seed, (conflict) => [conflict]);
