/** The number of probes that a node sends does not grow with its cluster. */
import { expect, test } from "vitest";
import { cluster } from "./liveness-cluster.ts";

/** The number of messages that an idle node sends per second. */
async function idleCost(size: number): Promise<number> {
  const { net } = await cluster(size);
  const before = net.messages;
  await net.line.run(20_000);
  return (net.messages - before) / size / 20;
}

test("an idle node sends one probe and one ack a second, among 10 nodes as among 40", async () => {
  const few = await idleCost(10);
  expect(few).toBeGreaterThan(1.8);
  expect(few).toBeLessThan(2.2);
  expect((await idleCost(40)) / few).toBeCloseTo(1, 1);
});

test("a dead member adds little traffic, among 10 nodes as among 40", async () => {
  for (const size of [10, 40]) {
    const { net, hosts } = await cluster(size);
    net.down.add("pn1");
    hosts[1]?.liveness.stop();
    await net.line.run(40_000);
    const before = net.messages;
    await net.line.run(20_000);
    // A probe and its ack, and now and then a probe of the dead node through helpers.
    expect((net.messages - before) / size / 20).toBeLessThan(4.5);
  }
});
