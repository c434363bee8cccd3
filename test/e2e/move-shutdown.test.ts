/** Reboots the target of a move, as an update does that coincides with a scale-down. */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { runShell } from "../support/guest-shell.ts";
import { shutDown } from "../support/host.ts";
import { scaled } from "../support/time-scale.ts";

let pair: GuestPair;
let template_id: string;

async function startSandbox(index: number, sandbox_id: string): Promise<void> {
  const node = pair.node(index);
  const wanted = { template_id, sandbox_id, node: GuestPair.nodeId(index) };
  const { body } = await node.request("POST", "/v1/sandboxes", wanted);
  expect(body).toMatchObject({ status: "RUNNING" });
  const mount = "mkdir /memory; busybox mount -t tmpfs none /memory";
  await runShell(node, sandbox_id, `${mount}; echo ${sandbox_id} > /memory/word`);
}

/** Waits for the status first, because a command would resume the sandbox. */
async function expectRunningWithMemory(node: TestDaemon, id: string): Promise<void> {
  await expect
    .poll(() => node.get(`/v1/sandboxes/${id}`), { timeout: scaled(20_000) })
    .toMatchObject({ status: "RUNNING" });
  expect(await runShell(node, id, "cat /memory/word")).toBe(`${id}\n`);
}

beforeAll(async () => {
  pair = await GuestPair.make(() => ({}), 2);
  template_id = await pair.template("web");
  await startSandbox(1, "resident");
});
afterAll(() => pair.remove());

it.each([
  { id: "early", phase: "the first round", prefix: ".incoming-" },
  { id: "late", phase: "the load", prefix: ".next-" },
  { id: "last", phase: "the resume" },
])("a sandbox keeps its memory if its target shuts down in $phase", async ({ id, prefix }) => {
  const [source, target] = [pair.node(0), pair.node(1)];
  const dir = join(target.dataDir, "sandboxes");
  const hasBegun = () =>
    existsSync(join(dir, id, "scratch")) ||
    readdirSync(dir).some((name) => prefix !== undefined && name.startsWith(prefix));
  await startSandbox(0, id);
  const pid = (await target.get("/v1/sandboxes/resident"))["pid"] as number;
  const state: { response?: unknown } = {};
  const moving = source
    .request("POST", `/v1/sandboxes/${id}/move`, { node: GuestPair.nodeId(1) })
    .then((response) => (state.response = response));
  while (!hasBegun()) {
    expect(state.response).toBeUndefined();
    await sleep(1);
  }
  // The other guest's pause, and so the shutdown, lasts until the move has ended.
  process.kill(pid, "SIGSTOP");
  await Promise.all([shutDown(target), moving.finally(() => process.kill(pid, "SIGCONT"))]);
  await target.start();
  await waitFor("the target", async () =>
    (await source.items("/v1/nodes")).every((node) => node["healthy"] === true),
  );
  await expectRunningWithMemory(source, "resident");
  await expectRunningWithMemory(source, id);
});
