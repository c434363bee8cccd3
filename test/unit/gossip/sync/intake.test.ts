import { describe, expect, test } from "vitest";
import { ReplicaNet, listIds, replicaEntry, templateEntry } from "../../../support/replicas.ts";

async function member() {
  const net = new ReplicaNet();
  net.setMembers(["a", "b", "c"]);
  const node = await net.open("a", { rounds: false });
  const deliver = async (signer: string, body: unknown) => {
    const verdict = net.injectMessage(node, signer, body);
    await net.line.run(10);
    return verdict;
  };
  return { net, node, deliver };
}

const replica = (owner: string, version = 1) => {
  const { id, value } = replicaEntry("t", owner, version);
  return { o: owner, k: "replica", i: id, n: version, x: value };
};
const template = (id: string) => {
  const { value } = templateEntry(id, 1);
  return { o: "@cluster", k: "template", i: id, n: 1, x: value };
};
const batch = (...e: object[]) => ({ v: 1, h: "", e });

describe("a message of changes from a member", () => {
  test("with its own facts and with records is merged and forwarded", async () => {
    const { node, deliver } = await member();
    expect(await deliver("b", batch(replica("b"), template("t")))).toBe("accept");
    expect([listIds(node, "replica"), listIds(node, "template")]).toEqual([["t"], ["t"]]);
    expect(node.replication.counts().entries).toEqual({ merged: 2 });
    // Entries that are already here are neither merged again nor refused.
    expect(await deliver("b", batch(replica("b"), template("t")))).toBe("accept");
    expect(node.replication.counts().entries).toEqual({ merged: 2 });
  });

  test.each([
    ["another member's fact", replica("c"), "owner"],
    ["a fact in the cluster's name", { ...replica("b"), o: "@cluster" }, "owner"],
    ["a record in its own name", { ...template("x"), o: "b" }, "owner"],
    ["this node's facts", replica("a"), "owner"],
    ["a value that fits no schema", { ...template("x"), x: { template_id: 7 } }, "schema"],
  ])("with %s is not forwarded, but its other entries are merged", async (_what, wrong, reason) => {
    const { node, deliver } = await member();
    expect(await deliver("b", batch(wrong, template("t")))).toBe("reject");
    expect(listIds(node, "template")).toEqual(["t"]);
    expect(listIds(node, "replica")).toEqual([]);
    expect(node.replication.counts().entries).toEqual({ merged: 1, [reason]: 1 });
  });

  test("with a kind that only newer versions know is still forwarded", async () => {
    const { node, deliver } = await member();
    const newer = { o: "b", k: "weather", i: "x", n: 1, x: { sun: true } };
    expect(await deliver("b", batch(newer, template("t")))).toBe("accept");
    expect(node.replication.counts().entries).toEqual({ merged: 1, unknown: 1 });
  });

  test.each([
    ["not JSON", "{"],
    ["another version", { ...batch(), v: 2 }],
    ["entries without versions", batch({ o: "b", k: "replica", i: "t" })],
    ["no entries", { v: 1, h: "" }],
  ])("that is malformed (%s) is counted and not forwarded", async (_what, body) => {
    const { node, deliver } = await member();
    expect(await deliver("b", body)).toBe("reject");
    expect(node.replication.counts().entries).toEqual({ schema: 1 });
    expect(await deliver("b", batch(template("t")))).toBe("accept");
  });

  test("that is repeatedly invalid is logged once a minute, with its sender", async () => {
    const { net, node, deliver } = await member();
    const warnings = () => node.log.lines.filter(({ level }) => level === "warn");
    for (let turn = 0; turn < 20; turn++) await deliver("b", batch(replica("c")));
    expect(warnings()).toHaveLength(1);
    expect(warnings()[0]?.fields).toMatchObject({ from: "b", owner: "c", reason: "owner" });
    await net.line.run(60_000);
    await deliver("b", batch(replica("c")));
    expect(warnings()).toHaveLength(2);
    expect(node.replication.counts().entries).toEqual({ owner: 21 });
  });
});

describe("an entry that this node cannot read", () => {
  const unreadable = { ...template("x"), x: { template_id: "x", status: "MELTED" } };
  const tooNew = { o: "@cluster", k: "weather", i: "x", n: 1, x: { sun: true } };
  const refused = ({ replication }: Awaited<ReturnType<typeof member>>["node"]) =>
    replication.refused().map(({ kind, id, from }) => `${kind}/${id} of ${from}`);

  test("is listed until a readable version arrives", async () => {
    const { node, deliver } = await member();
    await deliver("b", batch(unreadable, tooNew, template("t")));
    expect(refused(node)).toEqual(["template/x of b", "weather/x of b"]);
    await deliver(
      "b",
      batch({ ...template("x"), n: 2 }, { o: "@cluster", k: "weather", i: "x", n: 2 }),
    );
    expect(refused(node)).toEqual([]);
    // An older version that arrives late changes nothing.
    await deliver("c", batch(unreadable));
    expect(refused(node)).toEqual([]);
  });

  test("is removed from the list with the member that sent it", async () => {
    const { net, node, deliver } = await member();
    await deliver("b", batch(unreadable));
    await deliver("c", batch(tooNew));
    net.setMembers(["a", "c"]);
    expect(refused(node)).toEqual(["weather/x of c"]);
  });

  test("is removed from the list when its sender no longer has more than this node", async () => {
    const { net, node, deliver } = await member();
    await deliver("b", batch(unreadable));
    const b = await net.open("b", { rounds: false });
    await node.syncWith("b");
    expect(refused(node)).toEqual([]);
    await b.stop();
  });
});

test("members that differ are apart: at once after a start, later only if it lasts", async () => {
  const net = new ReplicaNet();
  net.setMembers(["a", "b"]);
  const [a, b] = [await net.open("a", { rounds: false }), await net.open("b", { rounds: false })];
  const isApart = () => a.replication.peers()[0]?.isApart;
  // A fact of a node that is not a member: one node has it, and the other never accepts it.
  const strange = replicaEntry("t", "ghost", 1);
  await b.write(strange);
  await a.syncWith("b");
  expect(isApart()).toBe(true);
  await b.catalog.purge([strange]);
  await a.syncWith("b");
  expect(isApart()).toBe(false);
  await b.write(strange);
  await a.syncWith("b");
  expect(isApart()).toBe(false);
  // The time is monotonic, so the wall clock does not matter.
  await net.line.run(10_000);
  expect(isApart()).toBe(true);
  expect(a.replication.divergence()).toMatchObject([{ node_id: "b" }]);
});

test("messages of nodes that are no members are ignored and not counted", async () => {
  const { node, deliver } = await member();
  expect(await deliver("stranger", batch(template("t")))).toBe("ignore");
  expect(await deliver("stranger", "{")).toBe("ignore");
  expect(listIds(node, "template")).toEqual([]);
  expect(node.replication.counts().entries).toEqual({});
});

describe("pulling an entry from a peer", () => {
  /** Two nodes, of which the second has an entry that was never checked. */
  async function pulled(entry: ReturnType<typeof replicaEntry>) {
    const net = new ReplicaNet();
    net.setMembers(["a", "b", "c"]);
    const a = await net.open("a", { rounds: false });
    const b = await net.open("b", { rounds: false });
    net.deaf.add("pa");
    await b.write(entry);
    await a.syncWith("b");
    return { net, a, b };
  }

  test("works for a fact of a third member, as it need not come from its owner", async () => {
    const { a } = await pulled(replicaEntry("t", "c", 1));
    expect(listIds(a, "replica")).toEqual(["t"]);
  });

  test("skips facts of a node that is not a member", async () => {
    const { a } = await pulled(replicaEntry("t", "ghost", 1));
    expect(listIds(a, "replica")).toEqual([]);
    expect(a.requested("values")).toEqual([]);
  });

  test("skips facts in this node's own name", async () => {
    const { a } = await pulled(replicaEntry("t", "a", 7));
    expect(listIds(a, "replica")).toEqual([]);
    expect(a.requested("values")).toEqual([]);
  });
});

test("the facts of a removed member are deleted on all nodes", async () => {
  const net = new ReplicaNet();
  net.setMembers(["a", "b", "c"]);
  const [a, b, c] = [await net.open("a"), await net.open("b"), await net.open("c")];
  await c.write(replicaEntry("t", "c", 1));
  await net.line.run(10_000);
  expect([a, b].map((node) => listIds(node, "replica"))).toEqual([["t"], ["t"]]);
  await c.stop();
  net.setMembers(["a", "b"]);
  await net.line.run(100);
  expect([a, b].map((node) => listIds(node, "replica"))).toEqual([[], []]);
  expect(a.catalog.stateHash()).toBe(b.catalog.stateHash());
});
