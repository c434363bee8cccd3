import { expect, test } from "vitest";
import {
  AWHILE,
  ReplicaNet,
  listIds,
  templateEntry,
  type Replica,
} from "../../../support/replicas.ts";

/** Two nodes that receive no gossip. */
async function deafPair(options: { rounds: boolean }) {
  const net = new ReplicaNet();
  net.setMembers(["a", "b"]);
  const a = await net.open("a", options);
  const b = await net.open("b", options);
  net.deaf.add("pa").add("pb");
  // Each node requests the other's clock once.
  for (let probes = 0; probes < 2; probes++) {
    a.probe(b);
    await net.line.run(3_000);
  }
  for (const node of [a, b]) node.clearRequests();
  return { net, a, b };
}

async function probeFor(milliseconds: number, net: ReplicaNet, a: Replica, b: Replica) {
  for (let at = 0; at < milliseconds; at += 1_000) {
    a.probe(b);
    await net.line.run(1_000);
  }
}

test("nodes whose probes show equal states send no requests", async () => {
  const { net, a, b } = await deafPair({ rounds: true });
  await probeFor(AWHILE, net, a, b);
  expect([...a.requests, ...b.requests]).toEqual([]);
  expect(a.replication.peers()).toMatchObject([{ nodeId: "b", inSync: true, divergedSince: 0 }]);
  expect(b.replication.peers()).toMatchObject([{ nodeId: "a", inSync: true, divergedSince: 0 }]);
});

test("a node starts a comparison when no probe has reported a state for a while", async () => {
  const { net, a } = await deafPair({ rounds: true });
  await net.line.run(AWHILE);
  expect(a.requested("state").length).toBeGreaterThan(0);
});

test("a difference that a probe shows is resolved in both directions", async () => {
  const { net, a, b } = await deafPair({ rounds: false });
  await a.write(templateEntry("t1", 1));
  await b.write(templateEntry("t2", 1));
  await probeFor(4_000, net, a, b);
  expect(listIds(a, "template")).toEqual(["t1", "t2"]);
  expect(listIds(b, "template")).toEqual(["t1", "t2"]);
});

test("changes from before a probe with equal states are not pulled again", async () => {
  const { net, a, b } = await deafPair({ rounds: false });
  await a.write(templateEntry("t1", 1), templateEntry("t2", 1));
  await b.write(templateEntry("t1", 1), templateEntry("t2", 1));
  await probeFor(2_000, net, a, b);
  const known = a.catalog.sequence();
  await a.write(templateEntry("t3", 1));
  for (const node of [a, b]) node.clearRequests();
  await probeFor(4_000, net, a, b);
  expect(listIds(b, "template")).toEqual(["t1", "t2", "t3"]);
  expect(b.requested("headers").map(({ since }) => since)).toEqual([known]);
});
