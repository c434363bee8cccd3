import { describe, expect, test } from "vitest";
import {
  ReplicaNet,
  listIds,
  replicaEntry,
  templateEntry,
  tombstone,
  type Replica,
} from "../../../support/replicas.ts";

/** The hour of this test: tombstones are kept for one. */
const HOUR = 600_000;
const purge = { ageMs: HOUR, roundMs: HOUR / 20 };
const RECORD = templateEntry("t", 1);
const FACT = replicaEntry("t", "a", 1);

const tombstones = async (node: Replica) =>
  (await node.catalog.tombstones(Infinity, 100)).map(({ kind }) => kind).sort();

/** Makes three members that hold the tombstones of a record and of a fact of `a`. */
async function deleted(away?: "c") {
  const net = new ReplicaNet();
  net.setMembers(["a", "b", "c"]);
  const open = (name: string) => net.open(name, { purge });
  const [a, b, c] = [await open("a"), await open("b"), await open("c")];
  await a.write(RECORD, FACT);
  await net.line.run(20_000);
  if (away !== undefined) await c.stop();
  await a.write(tombstone(RECORD), tombstone(FACT));
  await net.line.run(20_000);
  return { net, a, b, c };
}

describe("a tombstone", () => {
  test("is kept for its lifetime, and dropped everywhere soon after", async () => {
    const { net, ...nodes } = await deleted();
    await net.line.run(HOUR - 60_000);
    for (const node of Object.values(nodes)) {
      expect(await tombstones(node)).toEqual(["replica", "template"]);
    }
    const hash = nodes.a.catalog.stateHash();
    await net.line.run(HOUR / 2);
    for (const node of Object.values(nodes)) {
      expect(await tombstones(node)).toEqual([]);
      expect(node.catalog.stateHash()).toBe(hash);
      expect(node.replication.counts().purged).toBe(2);
    }
  });

  test("is kept for a member that is away, so that it brings nothing back", async () => {
    const { net, a, b, c } = await deleted("c");
    await net.line.run(3 * HOUR);
    for (const node of [a, b]) expect(await tombstones(node)).toHaveLength(2);
    const back = await net.open("c", { database: c.database, purge });
    expect(listIds(back, "template")).toEqual(["t"]);
    await net.line.run(HOUR / 10);
    for (const node of [a, b, back]) {
      expect([...listIds(node, "template"), ...listIds(node, "replica")]).toEqual([]);
    }
    await net.line.run(2 * HOUR);
    for (const node of [a, b, back]) {
      expect(await tombstones(node)).toEqual([]);
      expect([...listIds(node, "template"), ...listIds(node, "replica")]).toEqual([]);
    }
  });

  test("is kept for a dead member only if that member has not stored it", async () => {
    const { net, a, c } = await deleted();
    const later = templateEntry("later", 1);
    await a.write(later);
    await net.line.run(HOUR / 5);
    await c.stop();
    net.knownDead.add("c");
    await a.write(tombstone(later));
    await net.line.run(1.5 * HOUR);
    expect(await a.catalog.tombstones(Infinity, 100)).toMatchObject([{ id: "later" }]);
  });

  test("that the others have purged is dropped by a late node beside a dead member", async () => {
    const { net, a, b, c } = await deleted();
    await net.line.run(HOUR / 5);
    await b.stop();
    net.knownDead.add("b");
    await net.line.run(1.2 * HOUR);
    expect(await tombstones(a)).toEqual([]);
    await c.stop();
    net.knownDead.add("c").delete("b");
    const late = await net.open("b", { database: b.database, purge });
    expect(await tombstones(late)).toHaveLength(2);
    await net.line.run(HOUR / 2);
    expect(await tombstones(late)).toEqual([]);
  });

  test("is dropped at both ends of a broken link", async () => {
    const { net, a, c } = await deleted();
    net.cut.add("pa>pc").add("pc>pa");
    await net.line.run(1.5 * HOUR);
    for (const node of [a, c]) expect(await tombstones(node)).toEqual([]);
  });

  test("is not kept for a member that was removed", async () => {
    const { net, a, b } = await deleted("c");
    await net.line.run(2 * HOUR);
    expect(await tombstones(a)).toHaveLength(2);
    net.setMembers(["a", "b"]);
    await net.line.run(HOUR / 2);
    for (const node of [a, b]) expect(await tombstones(node)).toEqual([]);
  });

  test("is kept when a new member joins while the others are being queried", async () => {
    const { net, a, b } = await deleted();
    const handlers = net.hosts.get("pb")!.handlers;
    const response = handlers.get("feed")!;
    handlers.set("feed", async (from, body) => {
      // There are as many members as before, but one of them was not queried.
      if (Buffer.from(body).includes('"settled"')) net.setMembers(["a", "b", "d"]);
      return response(from, body);
    });
    await net.line.run(2 * HOUR);
    expect(await tombstones(a)).toEqual(["replica", "template"]);
    expect(a.replication.counts().purged).toBe(0);
    expect(listIds(b, "template")).toEqual([]);
  });

  test("does not get younger by a restart", async () => {
    const { net, a } = await deleted();
    await net.line.run(0.7 * HOUR);
    await a.stop();
    const again = await net.open("a", { database: a.database, purge });
    await net.line.run(0.2 * HOUR);
    expect(await tombstones(again)).toHaveLength(2);
    await net.line.run(0.4 * HOUR);
    expect(await tombstones(again)).toEqual([]);
  });

  test("does not get younger at a new member", async () => {
    const { net, a } = await deleted();
    await a.write(templateEntry("other", 1));
    await net.line.run(0.8 * HOUR);
    net.setMembers(["a", "b", "c", "d"]);
    const d = await net.open("d", { purge });
    await net.line.run(0.1 * HOUR);
    expect(await tombstones(d)).toHaveLength(2);
    await net.line.run(0.5 * HOUR);
    expect(await tombstones(d)).toEqual([]);
  });

  test("that was dropped is not pulled back from a node that still has it", async () => {
    const { net, a, b } = await deleted();
    await a.catalog.purge([tombstone(RECORD), tombstone(FACT)]);
    await net.line.run(30_000);
    expect(a.catalog.stateHash()).toBe(b.catalog.stateHash());
    for (const { inSync } of a.replication.peers()) expect(inSync).toBe(true);
    expect(await tombstones(b)).toHaveLength(2);
  });
});

test("a new entry with the same name as a tombstone is kept", async () => {
  const { net, a, b, c } = await deleted();
  await net.line.run(HOUR / 2);
  await a.write({ ...RECORD, version: 3 });
  await net.line.run(2 * HOUR);
  for (const node of [a, b, c]) {
    expect(listIds(node, "template")).toEqual(["t"]);
    expect(await tombstones(node)).toEqual([]);
  }
});
