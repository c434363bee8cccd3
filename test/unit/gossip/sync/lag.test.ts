/**
 * Tests the lag: the time from a change at its node until it is applied here, with clocks that
 * differ.
 */
import { expect, test } from "vitest";
import { ReplicaNet, templateEntry, type Replica } from "../../../support/replicas.ts";

const HOUR = 3_600_000;
/** How long a node collects changes before it sends them together. */
const MOMENT_MS = 2;

/** Starts `a`, and `b` with a clock that is hours off. Messages take 40 ms each way. */
async function apart(skewMs = -3 * HOUR) {
  const net = new ReplicaNet();
  net.delayMs = () => 40;
  net.setMembers(["a", "b"]);
  const a = await net.open("a", { rounds: false });
  const b = await net.open("b", { rounds: false });
  b.clock.skewMs = skewMs;
  for (let probes = 0; probes < 2; probes++) {
    a.probe(b);
    await net.line.run(3_000);
  }
  let written = 0;
  const write = async (node: Replica, count = 1) => {
    for (let left = count; left > 0; left--) {
      await node.write(templateEntry(`t${++written}`, 1));
      await net.line.run(500);
    }
  };
  return { net, a, b, write };
}

const lagMs = ({ replication }: Replica) => replication.peers()[0]?.lagMs;

test("the lag is the time that a change takes, whichever clock is ahead", async () => {
  for (const skewMs of [-3 * HOUR, 0, 2 * HOUR]) {
    const { a, b, write } = await apart(skewMs);
    expect([lagMs(a), lagMs(b)]).toEqual([undefined, undefined]);
    await write(a);
    await write(b);
    expect([lagMs(a), lagMs(b)]).toEqual([40 + MOMENT_MS, 40 + MOMENT_MS]);
  }
});

test("the lag is the median of the latest changes, so one slow change does not count", async () => {
  const { net, a, b, write } = await apart();
  await write(a, 5);
  net.delayMs = () => 400;
  await write(a);
  expect(lagMs(b)).toBe(40 + MOMENT_MS);
  // Now eleven of the 21 latest changes are slow.
  await write(a, 5);
  expect(lagMs(b)).toBe(400 + MOMENT_MS);
  net.delayMs = () => 100;
  await write(a, 21);
  expect(lagMs(b)).toBe(100 + MOMENT_MS);
});

test("the offset is measured again after a clock change, and old values are dropped", async () => {
  const { net, a, b, write } = await apart();
  await write(b, 3);
  b.clock.skewMs = HOUR;
  await write(b, 30);
  a.probe(b);
  await net.line.run(2_000);
  expect(lagMs(a)).toBeUndefined();
  await write(b);
  expect(lagMs(a)).toBe(40 + MOMENT_MS);
});

test("changes that were pulled or already known do not count", async () => {
  const { net, a, b, write } = await apart();
  net.deaf.add("pb");
  await write(a);
  await b.syncWith("a");
  expect(b.catalog.get("@cluster", "template", "t1")?.version).toBe(1);
  net.deaf.clear();
  const [batch] = a.batches;
  await net.line.run(5_000);
  net.injectMessage(b, "a", { v: 1, ...batch });
  await net.line.run(100);
  expect(lagMs(b)).toBeUndefined();
});
