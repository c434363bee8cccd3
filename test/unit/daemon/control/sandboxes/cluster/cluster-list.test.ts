/** Pages of the sandboxes of all nodes. */
import { expect, it, vi } from "vitest";
import type { SandboxFilter, SandboxInfo } from "../../../../../../src/domain/index.ts";
import { InventoryNet } from "../../../../../support/inventory-net.ts";

const NAMES = ["a", "b", "c"];
const ids = (items: readonly SandboxInfo[]) => items.map(({ sandbox_id }) => sandbox_id);

/** Returns the ids, oldest first. */
function fill(net: InventoryNet, count: number, nodeOf = (at: number) => NAMES[at % 3] ?? "") {
  const made = Array.from({ length: count }, (_, at) =>
    net.node(nodeOf(at)).put({ sandbox_id: `sb-${net.clock.time}`, labels: { n: `${at % 4}` } }),
  );
  return ids(made);
}

async function readPages(net: InventoryNet, filter: SandboxFilter): Promise<SandboxInfo[][]> {
  const { items, next_token } = await net.node("a").rpc.list(filter);
  const rest = next_token === undefined ? [] : await readPages(net, { ...filter, next_token });
  return [[...items], ...rest];
}
const readIds = async (net: InventoryNet, filter: SandboxFilter) =>
  ids((await readPages(net, filter)).flat());

it.each([1, 4, 12, 13])(
  "pages of %i are full and in order, also if one node has all",
  async (limit) => {
    for (const nodeOf of [undefined, () => "b"]) {
      const net = await InventoryNet.make(...NAMES);
      const all = fill(net, 12, nodeOf);
      await net.gossip();
      const pages = await readPages(net, { limit, oldest_first: true });
      expect([pages.length, ids(pages.flat())]).toEqual([Math.ceil(12 / limit), all]);
      expect(await readIds(net, { limit })).toEqual(all.toReversed());
    }
  },
);

it("has a starting sandbox whose first row is still being written", async () => {
  const net = await InventoryNet.make(...NAMES);
  const all = fill(net, 6, () => "b");
  await net.gossip();
  const { rows } = net.node("b");
  const first = rows.get(all[0]!)!;
  rows.set("sb-0", { ...first, sandbox_id: "sb-0", status: "STARTING" });
  expect(await readIds(net, { limit: 2, oldest_first: true })).toEqual(["sb-0", ...all]);
});

it("is exact although the gossip lacks starts and deletions", async () => {
  const net = await InventoryNet.make(...NAMES);
  const old = fill(net, 20, () => "b");
  await net.gossip();
  for (const id of old.slice(2, 18)) net.node("b").remove(id);
  const wanted = [...old.slice(0, 2), ...old.slice(18), ...fill(net, 5, () => "c")];
  const pages = await readPages(net, { limit: 3, oldest_first: true });
  expect(pages.map(ids)).toEqual([wanted.slice(0, 3), wanted.slice(3, 6), wanted.slice(6)]);
});

it("lists the sandboxes of a silent node as unreachable, in their places", async () => {
  const net = await InventoryNet.make(...NAMES);
  const all = fill(net, 12);
  await net.gossip();
  net.cut("a", "c");
  const items = (await readPages(net, { limit: 5, oldest_first: true })).flat();
  expect(ids(items)).toEqual(all);
  expect(items.map((one) => one.unreachable === true)).toEqual(all.map((_, at) => at % 3 === 2));
  expect(await net.node("a").rpc.list({ node: "c", labels: ["n=2"] })).toMatchObject({
    items: [{ sandbox_id: all[2], status: "RUNNING", note: expect.stringContaining("node c") }],
    unanswered: [{ node_id: "c" }],
  });
  await expect(net.node("a").rpc.list({ node: "z" })).rejects.toThrow('node "z" not found');
});

it("filters by project on every page", async () => {
  const net = await InventoryNet.make(...NAMES);
  const red = fill(net, 30).filter((id, at) => {
    if (at % 7 === 0) net.node(NAMES[at % 3] ?? "").put({ sandbox_id: id, project: "red" });
    return at % 7 === 0;
  });
  await net.gossip();
  expect(await readIds(net, { limit: 2, project: "red", oldest_first: true })).toEqual(red);
});

it("transfers about one page for a page, however long the list is", async () => {
  const bytes = [];
  for (const count of [30, 600]) {
    const net = await InventoryNet.make(...NAMES);
    fill(net, count);
    await net.gossip(["a"]);
    const { items } = await net.node("a").rpc.list({ limit: 10 });
    expect(net.traffic.requests).toBe(2);
    expect(net.traffic.bytes).toBeLessThan(JSON.stringify(items).length);
    bytes.push(net.traffic.bytes);
  }
  expect(bytes[0]).toBe(bytes[1]);
});

it("reads a node's own sandboxes only up to the page's end, also with a long label", async () => {
  const node = (await InventoryNet.make("a")).node("a");
  const long = "x".repeat(1_000);
  for (let at = 0; at < 600; at++)
    node.put({ sandbox_id: `sb-${at}`, labels: at % 2 === 0 ? { long } : {} });
  const get = vi.spyOn(node.rows, "get");
  const filter = { limit: 2, labels: [`long=${long}`] };
  const first = node.rpc.listOwn(filter);
  const second = node.rpc.listOwn({ ...filter, next_token: first.next_token! });
  const ids = [...first.items, ...second.items].map(({ sandbox_id }) => sandbox_id);
  expect(ids).toEqual(["sb-598", "sb-596", "sb-594", "sb-592"]);
  expect(get.mock.calls.length).toBeLessThan(30);
});

it("splits a node's response that would not fit into a frame", async () => {
  const net = await InventoryNet.make("a", "b");
  const text = "x".repeat(4_000);
  const labels = Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`k${at}`, text]));
  for (let at = 0; at < 5; at++) net.node("b").put({ sandbox_id: `sb-${at}`, labels });
  expect((await net.node("a").rpc.list({})).items).toHaveLength(5);
  expect(net.traffic.requests).toBe(3);
});

it("refuses a token that is not from a page", async () => {
  const net = await InventoryNet.make(...NAMES);
  const listing = net.node("a").rpc.list({ next_token: "nonsense" });
  await expect(listing).rejects.toMatchObject({ code: "invalid_request" });
});
