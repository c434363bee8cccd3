import { describe, expect, test } from "vitest";
import type { FeedRequest } from "../../../../src/gossip/sync/messages.ts";
import { encode } from "../../../../src/gossip/sync/messages.ts";
import {
  AWHILE,
  ReplicaNet,
  bulky,
  listIds,
  replicaEntry,
  templateEntry,
  templates,
  tombstone,
  type Replica,
} from "../../../support/replicas.ts";

const since = (node: Replica) => node.requested("headers").map((request) => request.since);
const sameState = (nodes: readonly Replica[]) =>
  new Set(nodes.map(({ catalog }) => catalog.stateHash())).size === 1;

/** Two nodes that compare only when the test says so. */
async function pair() {
  const net = new ReplicaNet();
  net.setMembers(["a", "b"]);
  const a = await net.open("a", { rounds: false });
  const b = await net.open("b", { rounds: false });
  await net.line.run(100);
  net.deaf.add("pa").add("pb");
  for (const node of [a, b]) node.clearRequests();
  return { net, a, b };
}

describe("a first comparison", () => {
  test("transfers everything, in pages of headers and of values", async () => {
    const { net, a } = await pair();
    await a.write(...templates(4_500));
    await net.line.run(3_000);
    const late = await net.open("late", { rounds: false });
    await late.syncWith("a");
    expect(sameState([a, late])).toBe(true);
    expect(late.requested("headers").length).toBeGreaterThanOrEqual(3);
    expect(since(late)[0]).toBe(0);
    const values = late.requested("values").map(({ keys }) => keys.length);
    expect(Math.max(...values)).toBe(100);
    expect(values.reduce((sum, count) => sum + count, 0)).toBe(4_500);
    expect(late.replication.counts()).toMatchObject({ entries: { merged: 4_500 } });
  });

  test("requests values again that did not fit in the response", async () => {
    const { net, a } = await pair();
    const ids = Array.from({ length: 12 }, (_, at) => `t${at}`);
    await a.write(...ids.map((id) => bulky(id, 30 * 1024)));
    await net.line.run(3_000);
    const late = await net.open("late", { rounds: false });
    await late.syncWith("a");
    expect(sameState([a, late])).toBe(true);
    // Three values fit in one response of 100 KiB.
    expect(late.requested("values").map(({ keys }) => keys.length)).toEqual([12, 9, 6, 3]);
  });
});

describe("a later comparison", () => {
  test.each([
    [3, false],
    [250, true],
  ])("of %i changes counts as catching up while they arrive: %s", async (count, expected) => {
    const { a, b } = await pair();
    await a.write(...templates(count));
    const seen = new Set<boolean>();
    b.catalog.subscribe(() => seen.add(b.replication.isCatchingUp()));
    await b.syncWith("a");
    expect([...seen]).toEqual([expected]);
    expect(b.replication.isCatchingUp()).toBe(false);
  });

  test("of equal catalogs takes one request", async () => {
    const { a, b } = await pair();
    await a.write(...templates(3));
    await b.syncWith("a");
    b.clearRequests();
    await b.syncWith("a");
    expect(b.requests.map(({ request }) => request.q)).toEqual(["state"]);
    expect(b.replication.peers()[0]).toMatchObject({ inSync: true, divergedSince: 0 });
  });

  test("requests only later changes, also after a restart", async () => {
    const { net, a, b } = await pair();
    await a.write(...templates(50));
    await b.syncWith("a");
    const done = a.catalog.sequence();
    await b.stop();
    await a.write(...templates(3, 50));
    const again = await net.open("b", { database: b.database, rounds: false });
    await again.syncWith("a");
    expect(since(again)).toEqual([done]);
    expect(again.requested("values").map(({ keys }) => keys.length)).toEqual([3]);
    expect(sameState([a, again])).toBe(true);
  });

  test("starts from the beginning when the peer has a new catalog", async () => {
    const { net, a, b } = await pair();
    await a.write(...templates(50));
    await b.syncWith("a");
    await a.stop();
    const other = await net.open("a", { rounds: false });
    await other.write(...templates(5, 100));
    b.clearRequests();
    await b.syncWith("a");
    expect(since(b)[0]).toBe(0);
    expect(listIds(b, "template")).toHaveLength(55);
    // The peer also learns that it lacks the other fifty.
    await net.line.run(5_000);
    expect(sameState([other, b])).toBe(true);
  });

  test("continues after the last complete page when one was lost", async () => {
    const { net, a, b } = await pair();
    await a.write(...templates(5_000));
    const request = feedHandler(net, "a");
    let pages = 0;
    net.hosts.get("pa")!.handlers.set("feed", async (from, body) => {
      if (parseRequest(body).q === "headers" && ++pages === 3) throw new Error("cut");
      return request(from, body);
    });
    await expect(b.syncWith("a")).rejects.toThrow("cut");
    expect(listIds(b, "template")).toHaveLength(2_000);
    expect(b.replication.isCatchingUp()).toBe(true);
    b.clearRequests();
    await b.syncWith("a");
    expect(since(b)[0]).toBeGreaterThanOrEqual(2_000);
    expect(sameState([a, b])).toBe(true);
    expect(b.replication.counts().comparisons).toMatchObject({ failed: 1 });
  });
});

const parseRequest = (body: Uint8Array) => JSON.parse(Buffer.from(body).toString()) as FeedRequest;

function feedHandler(net: ReplicaNet, name: string) {
  const handler = net.hosts.get(`p${name}`)?.handlers.get("feed");
  if (handler === undefined) throw new Error(`${name} answers nothing`);
  return handler;
}

/** Replaces the node's responses to one kind of request. */
function pretend(
  net: ReplicaNet,
  name: string,
  kind: FeedRequest["q"],
  response: () => object,
): void {
  const handler = feedHandler(net, name);
  net.hosts
    .get(`p${name}`)!
    .handlers.set("feed", async (from, body) =>
      parseRequest(body).q === kind ? encode(response()) : handler(from, body),
    );
}

describe("a peer that gives invalid responses", () => {
  test("ends the comparison when its feed does not advance", async () => {
    const { net, a, b } = await pair();
    await a.write(templateEntry("x", 1));
    pretend(net, "a", "headers", () => ({ headers: [], seq: 0, more: true }));
    await expect(b.syncWith("a")).rejects.toMatchObject({ code: "wire_invalid" });
  });

  test("cannot add entries that were not requested", async () => {
    const { net, a, b } = await pair();
    await a.write(templateEntry("x", 1));
    const { value } = templateEntry("y", 9);
    const e = [{ o: "@cluster", k: "template", i: "y", n: 9, x: value }];
    pretend(net, "a", "values", () => ({ e }));
    await b.syncWith("a");
    expect(listIds(b, "template")).toEqual([]);
    expect(b.requested("values")).toHaveLength(1);
  });

  test("has its invalid values counted, while the valid ones are merged", async () => {
    const { net, a, b } = await pair();
    await a.write(templateEntry("x", 1), templateEntry("y", 1));
    const good = { o: "@cluster", k: "template", i: "y", n: 1, x: templateEntry("y", 1).value };
    const e = [{ ...good, i: "x", x: { template_id: 7 } }, good];
    pretend(net, "a", "values", () => ({ e }));
    await b.syncWith("a");
    expect(listIds(b, "template")).toEqual(["y"]);
    expect(b.replication.counts().entries).toEqual({ merged: 1, schema: 1 });
  });
});

describe("a difference that pulling does not resolve", () => {
  /**
   * Makes a difference that lasts: `b` refuses facts of a node that is not a member, while `a` has
   * one.
   */
  async function stuck() {
    const net = new ReplicaNet();
    net.setMembers(["a", "b"]);
    const a = await net.open("a");
    const b = await net.open("b");
    await net.line.run(AWHILE);
    await a.catalog.merge([replicaEntry("t", "ghost", 1)]);
    await net.line.run(AWHILE);
    for (const node of [a, b]) node.clearRequests();
    return { net, a, b };
  }

  test("causes ever fewer full comparisons, and fewer comparisons at all", async () => {
    const { net, a, b } = await stuck();
    const minutes = 20;
    await net.line.run(minutes * 60_000);
    const whole = since(b).filter((at) => at === 0).length;
    expect(whole).toBeLessThanOrEqual(8);
    for (const node of [a, b]) {
      const times = node.requests.filter(({ request }) => request.q === "state");
      // Each comparison takes two requests. There is one in 16 s, also when both nodes start them.
      expect(times.length).toBeLessThanOrEqual((2 * minutes * 60) / 16 + 4);
      expect(times.length).toBeGreaterThan(minutes);
    }
  });

  test("is reported with its entries and its start", async () => {
    const { net, a, b } = await stuck();
    await net.line.run(120_000);
    const [report] = b.replication.divergence();
    expect(report).toMatchObject({ node_id: "a", count: 1 });
    const entry = { owner: "ghost", kind: "replica", id: "t", here: 0, there: 1 };
    expect(report?.entries).toEqual([entry]);
    expect(b.replication.peers()[0]?.inSync).toBe(false);
    expect(a.replication.divergence()[0]?.entries).toEqual([{ ...entry, here: 1, there: 0 }]);
    expect(b.replication.counts().comparisons["differs"]).toBeGreaterThan(5);
  });

  test("ends as soon as its cause does", async () => {
    const { net, a, b } = await stuck();
    await net.line.run(10 * 60_000);
    net.setMembers(["a", "b", "ghost"]);
    await net.line.run(40_000);
    expect(listIds(b, "replica")).toEqual(["t"]);
    expect(b.replication.divergence()).toEqual([]);
    // The next change arrives as fast as usual.
    b.clearRequests();
    net.deaf.add("pb");
    await a.write(templateEntry("x", 1));
    await net.line.run(5_500);
    expect(listIds(b, "template")).toEqual(["x"]);
  });
});

describe("a node that joins or returns", () => {
  test("has everything within seconds, deletions included, and publishes none of it", async () => {
    const net = new ReplicaNet();
    net.setMembers(["a", "b", "c"]);
    const nodes = [await net.open("a"), await net.open("b"), await net.open("c")] as const;
    const all = templates(200);
    await nodes[0].write(...all);
    await nodes[1].write(replicaEntry("t00001", "b", 1));
    await net.line.run(AWHILE);
    await nodes[2].write(...all.slice(0, 50).map(tombstone));
    await net.line.run(AWHILE);
    const late = await net.open("late");
    await net.line.run(5_000);
    expect(listIds(late, "template")).toHaveLength(150);
    expect(sameState([...nodes, late])).toBe(true);
    expect(late.batches).toEqual([]);
    for (const { inSync } of late.replication.peers()) expect(inSync).toBe(true);
  });

  test("does not bring back entries that were deleted in its absence", async () => {
    const net = new ReplicaNet();
    net.setMembers(["a", "b", "c"]);
    const [a, b, c] = [await net.open("a"), await net.open("b"), await net.open("c")];
    const entry = templateEntry("x", 1);
    await a.write(entry, templateEntry("y", 1));
    await net.line.run(AWHILE);
    await c.stop();
    await b.write(tombstone(entry));
    await net.line.run(AWHILE);
    const back = await net.open("c", { database: c.database });
    expect(listIds(back, "template")).toEqual(["x", "y"]);
    await net.line.run(AWHILE);
    for (const node of [a, b, back]) expect(listIds(node, "template")).toEqual(["y"]);
  });

  test("requests the changes that it missed from one of many members, not from all", async () => {
    const net = new ReplicaNet();
    net.setMembers(Array.from({ length: 20 }, (_, index) => `n${index}`));
    const nodes: Replica[] = [];
    for (const name of [...net.members]) nodes.push(await net.open(name));
    await net.line.run(AWHILE);
    const [away, writer] = nodes as [Replica, Replica];
    await away.stop();
    await writer.write(...templates(300));
    await net.line.run(AWHILE);
    const back = await net.open("n0", { database: away.database });
    await net.line.run(5_000);
    expect(sameState([back, writer])).toBe(true);
    expect(back.requested("values").flatMap(({ keys }) => keys)).toHaveLength(300);
    expect(back.requested("headers").length).toBeLessThanOrEqual(2);
    for (const { inSync } of back.replication.peers()) expect(inSync).toBe(true);
  });
});
