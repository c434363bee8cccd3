/** What members know about each other's sandboxes and volumes. */
import { expect, it } from "vitest";
import { refsSchema } from "../../../../../src/domain/index.ts";
import { InventoryNet } from "../../../../support/inventory-net.ts";

const ids = (items: readonly { sandbox_id: string }[]) => items.map((one) => one.sandbox_id).sort();
const volume = { name: "data", size_bytes: 5, created_at: "2026-01-01T00:00:00.000Z" };

it("says what a node and a project have, also after a restart while that node is down", async () => {
  const net = await InventoryNet.make("a", "b");
  net.node("a").put({ sandbox_id: "one", project: "red", memory_mib: 128 });
  net.node("a").put({ sandbox_id: "two" });
  net.node("b").put({ sandbox_id: "three", project: "red" });
  await net.node("a").inventory.updateVolume({ ...volume, project: "red" }, true);
  await net.gossip();
  net.cut("a", "b");
  await net.restart("b");
  const { inventory } = net.node("b");
  expect(ids(inventory.sandboxes("a"))).toEqual(["one", "two"]);
  expect(ids(inventory.projectSandboxes("red"))).toEqual(["one", "three"]);
  expect(inventory.findSandboxes("one")).toMatchObject([{ node_id: "a", memory_mib: 128 }]);
  expect(inventory.volumes("a")).toEqual([{ ...volume, project: "red", node_id: "a" }]);
  expect([inventory.findVolumes("data"), inventory.findVolumes("red/data").length]).toEqual([
    [],
    1,
  ]);
});

it("turns changes on other nodes into events, with the reason of a deletion", async () => {
  const net = await InventoryNet.make("a", "b");
  const a = net.node("a");
  for (const change of [{ status: "STARTING" }, { status: "RUNNING" }, { pid: 7 }] as const) {
    a.put({ sandbox_id: "one", project: "red", ...change });
    await net.gossip();
  }
  a.remove("one");
  await net.gossip();
  expect(net.node("b").events).toMatchObject([
    { type: "sandbox", subject: "one", node_id: "a", data: { status: "STARTING" } },
    { data: { status: "RUNNING", node_id: "a" } },
    { node_id: "a", data: { deleted: true, project: "red", end: { reason: "killed" } } },
  ]);
  expect(net.node("b").inventory.sandboxes("a")).toEqual([]);
});

it("reuses the facts of deleted sandboxes, and reports a deletion that was overtaken", async () => {
  const net = await InventoryNet.make("a", "b");
  const a = net.node("a");
  a.put({ sandbox_id: "sb-0" });
  await net.gossip();
  for (let turn = 1; turn <= 50; turn++) {
    a.remove(`sb-${turn - 1}`);
    net.clock.time += 6_000;
    a.put({ sandbox_id: `sb-${turn}` });
  }
  await net.gossip();
  expect(await a.catalog.changes(0, 1_000)).toHaveLength(1);
  expect(net.node("b").events.slice(1)).toMatchObject([
    { subject: "sb-0", data: { deleted: true } },
    { subject: "sb-50", data: { status: "RUNNING" } },
  ]);
  a.remove("sb-50");
  net.clock.time += 6_000;
  await a.inventory.reconcile();
  expect([...a.catalog.list("refs")]).toEqual([]);
});

it("publishes after a restart only what has changed meanwhile", async () => {
  const net = await InventoryNet.make("a", "b");
  for (const sandbox_id of ["kept", "gone"]) net.node("a").put({ sandbox_id });
  await net.gossip();
  net.node("a").rows.delete("gone");
  await net.restart("a");
  await net.gossip();
  expect(net.node("b").events.slice(2)).toMatchObject([
    { subject: "gone", data: { deleted: true } },
  ]);
  await net.node("a").inventory.reconcile();
  expect(await net.gossip()).toBe(0);
});

it("writes nothing while the node is alone, and forgets a member that was removed", async () => {
  const net = await InventoryNet.make("a");
  net.node("a").put({ sandbox_id: "one" });
  await net.gossip();
  expect([net.node("a").catalog.sequence(), net.node("a").inventory.countSandboxes("a")]).toEqual([
    0, 1,
  ]);
  net.setMembers("a", "b");
  await net.restart("b");
  await net.gossip();
  expect(ids([...net.node("b").inventory.inOrder(undefined, true)])).toEqual(["one"]);
  net.setMembers("b");
  expect([...net.node("b").inventory.inOrder(undefined, true)]).toEqual([]);
  expect(net.node("b").inventory.findSandboxes("one")).toEqual([]);
});

it("keeps facts small, in a form that earlier releases take for no use of any template", async () => {
  const net = await InventoryNet.make("a", "b");
  net.node("a").put({ sandbox_id: "short", labels: { team: "x" } });
  net.node("a").put({ sandbox_id: "long", labels: { text: "x".repeat(4_000) } });
  expect(await net.gossip()).toBeLessThan(700);
  const { inventory, catalog } = net.node("b");
  expect(inventory.sandboxes("a").map(({ labels }) => labels)).toEqual([{ team: "x" }, undefined]);
  for (const { value } of catalog.list("refs")) {
    expect(refsSchema.parse(value)).toMatchObject({ count: 0, sandboxes: [] });
  }
});
