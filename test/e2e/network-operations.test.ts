/** Operations on a whole network of one node end whole or undone. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import {
  awaitStates,
  expectPackets,
  freeze,
  listNetworks,
  readStates,
  send,
  startNetwork,
} from "./setup/interrupted-network.ts";

const RUNNING = "one RUNNING, two RUNNING";
let node: TestDaemon;

beforeAll(async () => {
  ({ daemon: node } = await startWebDaemon());
});
beforeEach(async () => {
  if ((await listNetworks(node)).length === 0) await startNetwork(node, { one: {}, two: {} });
});
afterAll(() => node.remove());

test("a fork whose daemon is killed between two members leaves no copy", async () => {
  const thaw = await freeze(node, "two");
  void send(node, "fork", {});
  await waitFor("the first copy", async () => (await readStates(node)).includes("copy RUNNING"));
  await node.kill();
  thaw();
  await node.start();
  await awaitStates(node, RUNNING);
  expect(await listNetworks(node)).toMatchObject([{ name: "shop" }]);
  await expectPackets(node, "one", "two");
});

test("a pause whose daemon is killed between two members is undone", async () => {
  const thaw = await freeze(node, "two");
  void send(node, "pause");
  await awaitStates(node, "one PAUSED, two RUNNING");
  expect(await node.get("/v1/networks/shop")).not.toHaveProperty("operations");
  await node.kill();
  thaw();
  await node.start();
  await awaitStates(node, RUNNING);
  await expectPackets(node, "two", "one");
});

test("a fork leaves out a paused member, and says so", async () => {
  await node.request("POST", "/v1/sandboxes/two/pause", {});
  const { stdout, stderr } = await node.cli(["network", "fork", "shop"]);
  expect(stderr).toContain("not running, and so not copied: two\n");
  expect(await node.get(`/v1/networks/${stdout.trim()}`)).toMatchObject({
    not_copied: ["two"],
    members: [{ aliases: expect.arrayContaining(["one"]) }],
  });
  expect(await readStates(node)).toBe("copy RUNNING, one RUNNING, two PAUSED");
  const deleted = await node.cli(["network", "rm", "--with-sandboxes", stdout.trim(), "shop"]);
  expect(deleted).toMatchObject({ code: 0 });
  expect([await readStates(node), await listNetworks(node)]).toEqual(["", []]);
});
