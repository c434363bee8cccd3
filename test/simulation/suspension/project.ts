/** A project on simulated hosts, with a sandbox for each way in which a node ends or starts sandboxes. */
import assert from "node:assert/strict";
import { FROZEN_NOTE, type SuspensionReport } from "../../../src/domain/index.ts";
import { listClients } from "../shutdown/kinds.ts";
import type { Client, GuestState } from "../starts/client.ts";
import { settle } from "../starts/invariants.ts";
import { planContainer, type ContainerOptions } from "../starts/requests.ts";

export const PROJECT = "acme";
const LIMIT_S = 90;
/** Longer than every limit of the project's sandboxes. */
export const SUSPENDED_MS = 120_000;
const OPERATOR = { requestId: "operator", actor: "operator" };

/** Creates the project. The client's requests come from that project afterwards. */
export async function addProject(client: Client, settings = {}): Promise<void> {
  await client.until("the members", () => {
    const nodes = client.node.daemon?.state.nodes.all() ?? [];
    return nodes.filter(({ healthy }) => healthy).length === client.sim.nodes.length;
  });
  await client.core.services.projects.create({ name: PROJECT, ...settings }, OPERATOR);
  const { context } = client;
  client.context = () => ({
    ...context(),
    caller: { actor: "client", role: "write", project: PROJECT },
  });
}

/** Repeats the request until a daemon responds. */
export async function send(client: Client, verb: "suspend" | "resume"): Promise<SuspensionReport> {
  let report: SuspensionReport | undefined;
  const request = async () =>
    (report = await client.core.services.projects[verb](PROJECT, {}, OPERATOR));
  for (let tries = 0; tries < 10 && report === undefined; tries++) await client.attempt(request);
  return report ?? assert.fail(`${verb} gets no response`);
}

export function assertNothingRuns(client: Client): void {
  for (const { node } of listClients(client)) {
    for (const [id, { sandbox }] of node.machine.vms)
      assert(sandbox.note === FROZEN_NOTE, `${id} runs on ${node.name} during the suspension`);
  }
}

export async function confirm(client: Client, verb: "suspend" | "resume"): Promise<void> {
  const { confirmed, nodes } = await send(client, verb);
  assert(confirmed, `${verb} is not confirmed: ${JSON.stringify(nodes)}`);
  if (verb === "suspend") assertNothingRuns(client);
}

const SANDBOXES: Readonly<Record<string, readonly [GuestState, ContainerOptions]>> = {
  timed: ["command", { timeout_s: LIMIT_S, restart: "always" }],
  attached: ["command", { delete_when: "detached" }],
  unsavable: ["command", { idle_timeout_s: LIMIT_S }],
  paused: ["paused", { auto_resume: true }],
  stopped: ["stopped", { delete_after_s: LIMIT_S }],
};

/** @returns a check that the sandboxes are as they were, and that their clocks run again */
export async function addSandboxes(
  client: Client,
  { areSavable = false } = {},
): Promise<() => Promise<void>> {
  await addProject(client, { max_paused_s: LIMIT_S, max_lifetime_s: LIMIT_S });
  const {
    sandboxes,
    context,
    node: { machine },
  } = client;
  for (const [id, [state, options]] of Object.entries(SANDBOXES)) {
    await sandboxes.run(await planContainer(client, id, options), context());
    await sandboxes.start(id, {}, context());
    if (state === "paused") await sandboxes.pause(id, {}, context());
    if (state === "stopped") await sandboxes.stop(id, {}, context());
  }
  if (!areSavable) machine.unsavable.add("unsavable");
  const boots = new Map([...machine.vms].map(([id, { memory }]) => [id, memory?.bootId]));
  const findProblem = (): string | undefined => {
    for (const [id, [state]] of Object.entries(SANDBOXES)) {
      const { memory, sandbox } = machine.vms.get(id) ?? {};
      if (client.observe(id) !== state) return `${id} is ${client.observe(id)}, not ${state}`;
      if (memory?.bootId !== boots.get(id)) return `${id} has lost its memory`;
      if (sandbox?.note !== undefined) return `${id} stays frozen`;
    }
    return undefined;
  };
  return async () => {
    await settle(client, findProblem, 65_000);
    await client.sleep(35_000);
    assert.deepEqual(
      client.sandboxes.listLocal().map(({ sandbox_id }) => sandbox_id),
      [],
    );
  };
}
