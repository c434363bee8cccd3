/** Operations on a network whose members are on several nodes, while nodes and clients are lost. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { processesBelow, waitFor, type TestDaemon } from "../support/daemon.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import {
  awaitStates,
  expectPackets,
  freeze,
  listNetworks,
  listSandboxes,
  readStates,
  send,
  startNetwork,
} from "./setup/interrupted-network.ts";

const RUNNING = "one RUNNING, two RUNNING";
const PAUSED = "one PAUSED, two PAUSED";
/** `one` runs on a, `two` on b, and no member on c. */
let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;

const awaitCopy = () =>
  waitFor("the first copy", async () => (await readStates(a)).includes("copy RUNNING"));

const awaitHealth = () =>
  waitFor("all nodes to be up", async () => {
    const views = await Promise.all([a, b, c].map((node) => node.items("/v1/nodes")));
    return views.flat().every(({ healthy }) => healthy);
  });

async function restart(node: TestDaemon): Promise<void> {
  await node.start();
  await awaitHealth();
}

beforeAll(async () => {
  [a, b, c] = await startWebCluster();
  await cli(a, "tpl redo web --node b --node c --wait");
});
beforeEach(async () => {
  if ((await listNetworks(a)).length === 0)
    await startNetwork(a, { one: { node: "a" }, two: { node: "b", durable: true } });
});
afterAll(() => Promise.all([a, b, c].map((one) => one.remove())));

test("a pause continues without its client, and a resume on another node waits for it", async () => {
  const [thaw, client] = [await freeze(a, "two"), new AbortController()];
  const request = { method: "POST", signal: client.signal };
  void c.fetch(c.url, "/v1/networks/shop/pause", request).catch(() => undefined);
  await awaitStates(a, "one PAUSED, two RUNNING");
  client.abort();
  const resumed = send(a, "resume");
  thaw();
  expect(await resumed).toEqual({});
  expect(await readStates(a)).toBe(RUNNING);
  // Only a pause makes a checkpoint of this member.
  expect(await a.get("/v1/sandboxes/two")).toHaveProperty("checkpoint");
});

test("other nodes undo the fork of a node that does not return", async () => {
  const thaw = await freeze(a, "two");
  void send(c, "fork", { count: 2 });
  await awaitCopy();
  await c.kill();
  thaw();
  await awaitStates(a, RUNNING);
  expect(await listNetworks(a)).toHaveLength(1);
  await expectPackets(a, "one", "two");
  await restart(c);
});

test("a node that has stood still cannot complete a pause that others have undone", async () => {
  const thaw = await freeze(a, "two");
  const pausing = send(c, "pause");
  await awaitStates(a, "one PAUSED, two RUNNING");
  c.signal("SIGSTOP");
  thaw();
  await waitFor("the undoing", () => /"operation":"pause"/.test(a.output));
  c.signal("SIGCONT");
  expect((await pausing)["detail"]).toContain("network shop was not paused");
  await awaitHealth();
  expect(await readStates(a)).toBe(RUNNING);
});

test("a fork that loses a member's node is undone there when that node returns", async () => {
  const thaw = await freeze(a, "one");
  const forking = send(c, "fork", {});
  await awaitCopy();
  await b.kill();
  thaw();
  expect((await forking)["detail"]).toMatch(/not forked.*remaining copies are deleted/);
  expect(await a.items("/v1/sandboxes")).toMatchObject([{ name: "one" }]);

  const { body } = await a.request("POST", "/v1/networks/shop/pause");
  expect(body).toMatchObject({ code: "peer_unreachable" });
  expect(body["detail"]).toMatch(/: two: .*its members are as before$/);
  await waitFor("b to be dead", async () => (await a.get("/v1/nodes/b"))["healthy"] === false);
  const deletion = await a.request("DELETE", "/v1/networks/shop?with_sandboxes=true");
  expect(deletion.body["detail"]).toContain("until the copies of an unfinished fork on b");
  expect(await a.items("/v1/sandboxes")).toMatchObject([{ status: "RUNNING" }]);
  await restart(b);
  await awaitStates(a, RUNNING);
  await expectPackets(a, "two", "one");
});

test("a pause that loses a member's node resumes the others, and says what is left", async () => {
  const thaw = await freeze(a, "two");
  const pausing = send(c, "pause");
  await awaitStates(a, "one PAUSED, two RUNNING");
  await b.kill();
  thaw();
  expect((await pausing)["detail"]).toMatch(
    /not paused: two: .*two will be resumed as soon as possible, and its other members are as/,
  );
  expect(await a.items("/v1/sandboxes")).toMatchObject([{ status: "RUNNING" }]);
  await restart(b);
  await expectPackets(a, "two", "one");
});

test("a sandbox's fork whose daemon is killed leaves no copy and no process", async () => {
  const before = await processesBelow(a.dataDir);
  const thaw = await freeze(a, "one");
  void a.request("POST", "/v1/sandboxes/one/fork", { count: 3 }).catch(() => undefined);
  await waitFor("three copies", async () => (await listSandboxes(a)).length === 5);
  thaw();
  await waitFor("a process", async () => (await processesBelow(a.dataDir)).length > before.length);
  await a.kill();
  await restart(a);
  expect(await readStates(a)).toBe(RUNNING);
  await waitFor("the cleanup", async () => (await a.sandboxFolders()).length === 1);
  expect(await processesBelow(a.dataDir)).toHaveLength(before.length);
  await expectPackets(a, "one", "two");
});

test("a resume continues a durable member of a lost node, and others complete a lost node's deletion", async () => {
  expect(await send(a, "pause")).toEqual({});
  expect(await readStates(a)).toBe(PAUSED);
  await b.killAll();
  expect(await send(c, "resume")).toEqual({});
  expect(await a.get("/v1/sandboxes/two")).toMatchObject({ status: "RUNNING", recovered: {} });
  await expectPackets(a, "one", "two");
  await restart(b);

  // The node that deletes the network dies.
  // A deletion waits for the member's fork.
  const thaw = await freeze(a, "one");
  const forking = a.request("POST", "/v1/sandboxes/one/fork", {});
  await awaitStates(a, `copy STARTING, ${RUNNING}`);
  void b.request("DELETE", "/v1/networks/shop?with_sandboxes=true").catch(() => undefined);
  await awaitStates(a, "copy STARTING, one RUNNING");
  await b.kill();
  thaw();
  await forking;
  await waitFor("the network to go", async () => (await listNetworks(a)).length === 0);
  expect(await readStates(a)).not.toMatch(/one|two/);
  await restart(b);
  for (const { sandbox_id } of await listSandboxes(a)) await cli(a, `rm -f ${sandbox_id}`);
});
