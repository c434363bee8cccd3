import { expect, test } from "vitest";
import type { Entry } from "../../../../src/domain/index.ts";
import {
  AWHILE,
  ReplicaNet,
  bulky,
  listIds,
  replicaEntry,
  templateEntry,
  templates,
  type Replica,
} from "../../../support/replicas.ts";
import { progressEntry } from "../../../support/storage.ts";

/** Members that have compared their records at the start and have no news. */
async function cluster(size: number, options: { rounds?: boolean } = {}) {
  const net = new ReplicaNet();
  const names = Array.from({ length: size }, (_, index) => `n${index}`);
  net.setMembers(names);
  const nodes: Replica[] = [];
  for (const name of names) nodes.push(await net.open(name, options));
  await net.line.run(AWHILE);
  for (const node of nodes) node.clearRequests();
  return { net, nodes: nodes as [Replica, Replica, Replica, ...Replica[]] };
}

const sizes = ({ batches }: Replica) => batches.map(({ e }) => e.length);

test("concurrent changes go to all nodes in one message, with the new state hash", async () => {
  const { net, nodes } = await cluster(4, { rounds: false });
  const [writer] = nodes;
  for (const id of ["a", "b"]) void writer.write(templateEntry(id, 1));
  await writer.write(replicaEntry("a", "n0", 1));
  await net.line.run(10);
  expect(sizes(writer)).toEqual([3]);
  expect(writer.batches[0]?.h).toBe(writer.catalog.stateHash());
  for (const node of nodes) {
    expect(listIds(node, "template")).toEqual(["a", "b"]);
    expect(node.catalog.stateHash()).toBe(writer.catalog.stateHash());
  }
});

test("changes from other nodes are not published again, not even after a pull", async () => {
  const { net, nodes } = await cluster(3);
  const [writer, deaf, third] = nodes;
  net.deaf.add("pn1");
  await writer.write(...templates(3));
  await net.line.run(AWHILE);
  expect(listIds(deaf, "template")).toHaveLength(3);
  expect([...deaf.batches, ...third.batches]).toEqual([]);
});

test("only the newest of several writes to an entry is sent", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer, other] = nodes;
  for (const version of [1, 2, 3]) await writer.write(templateEntry("a", version, `${version}`));
  await net.line.run(10);
  expect(writer.batches[0]?.e.map(({ n }) => n)).toEqual([3]);
  expect(other.catalog.get("@cluster", "template", "a")?.version).toBe(3);
});

test("a node that missed a message notices by the echo a second later, and pulls", async () => {
  const { net, nodes } = await cluster(3, { rounds: false });
  const [writer, deaf, third] = nodes;
  net.deaf.add("pn1");
  await writer.write(templateEntry("a", 1));
  await net.line.run(100);
  net.deaf.delete("pn1");
  await net.line.run(800);
  expect(listIds(deaf, "template")).toEqual([]);
  await net.line.run(1_500);
  expect(sizes(writer)).toEqual([1, 0]);
  expect(listIds(deaf, "template")).toEqual(["a"]);
  expect(third.requested("headers")).toEqual([]);
  // There is only one echo. A node that misses that too finds out at its next comparison.
  await net.line.run(AWHILE);
  expect(sizes(writer)).toEqual([1, 0]);
});

test("continuous writes have one echo, after the last", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer] = nodes;
  for (let turn = 1; turn <= 5; turn++) {
    await writer.write(templateEntry("a", turn));
    await net.line.run(400);
  }
  await net.line.run(5_000);
  expect(sizes(writer)).toEqual([1, 1, 1, 1, 1, 0]);
});

test("records that are written again soon have no echo", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer, other] = nodes;
  const value = {
    node_id: "n0",
    incarnation: 1,
    beat: 1,
    term_ms: 8_000,
    ended: false,
    since: "",
  };
  const session: Entry<"session"> = {
    owner: "@cluster",
    kind: "session",
    id: "n0",
    version: 1,
    value,
  };
  await writer.write(session);
  await net.line.run(5_000);
  expect(other.catalog.get("@cluster", "session", "n0")?.version).toBe(1);
  expect(sizes(writer)).toEqual([1]);
});

test("progress is sent at most four times a second, and its last value arrives", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer, other] = nodes;
  const mine = (version: number) => ({ ...progressEntry("j", version), owner: "n0" });
  for (let version = 1; version <= 100; version++) {
    await writer.write(mine(version));
    await net.line.run(10);
  }
  await net.line.run(500);
  expect(writer.batches.length).toBeGreaterThanOrEqual(4);
  expect(writer.batches.length).toBeLessThanOrEqual(6);
  expect(other.catalog.get("n0", "job-progress", "j")?.version).toBe(100);
  // The deletion of the entry is not held back.
  await writer.write({ owner: "n0", kind: "job-progress", id: "j", version: 101 });
  await net.line.run(20);
  expect(other.catalog.get("n0", "job-progress", "j")?.value).toBeUndefined();
});

test("large changes are split into messages, and entries that fit in none are pulled", async () => {
  const { net, nodes } = await cluster(3, { rounds: false });
  const [writer, ...others] = nodes;
  const ids = Array.from({ length: 10 }, (_, at) => `t${at}`);
  await writer.write(bulky("huge", 200 * 1024), ...ids.map((id) => bulky(id, 40 * 1024)));
  await net.line.run(200);
  expect(sizes(writer)).toEqual([3, 3, 3, 1]);
  const limit = 128 * 1024;
  for (const { e } of writer.batches) expect(JSON.stringify(e).length).toBeLessThan(limit + 1_000);
  await net.line.run(3_000);
  for (const node of others) expect(node.catalog.stateHash()).toBe(writer.catalog.stateHash());
});

test("an entry that fits in no message is announced by the echo", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer, other] = nodes;
  await writer.write(bulky("huge", 200 * 1024));
  await net.line.run(3_000);
  expect(sizes(writer)).toEqual([0]);
  expect(listIds(other, "template")).toEqual(["huge"]);
});

test("a stop sends the pending changes, and nothing is published afterwards", async () => {
  const { net, nodes } = await cluster(2, { rounds: false });
  const [writer] = nodes;
  await writer.write(templateEntry("a", 1));
  await writer.replication.stop();
  expect(sizes(writer)).toEqual([1]);
  await writer.write(templateEntry("b", 1));
  await net.line.run(5_000);
  expect(sizes(writer)).toEqual([1]);
});
