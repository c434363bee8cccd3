import { expect, test } from "vitest";
import { createLiveness } from "../../../../src/gossip/members/liveness.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";
import { longTest } from "../../../support/long.ts";

async function cluster(size: number) {
  const net = new Net();
  const nodes = Array.from({ length: size }, (_, index) => `n${index}`);
  const hosts = nodes.map((node) => {
    const deps = hostDeps(net, node, nodes);
    return { parts: deps, liveness: createLiveness(deps) };
  });
  for (const { liveness } of hosts) liveness.start();
  await net.line.run(8_000);
  const states = (node: string) =>
    hosts.filter((host) => host.parts.members.self !== node).map((h) => h.liveness.getState(node));
  return { net, hosts, states };
}

test.each([4, 40])("all of %i nodes notice when one is dead, and when it returns", async (size) => {
  const { net, states } = await cluster(size);
  expect(new Set(states("n1"))).toEqual(new Set(["alive"]));
  net.down.add("pn1");
  await net.line.run(18_000);
  expect(new Set(states("n1"))).toEqual(new Set(["dead"]));
  net.down.delete("pn1");
  await net.line.run(15_000);
  expect(new Set(states("n1"))).toEqual(new Set(["alive"]));
});

/** The number of messages that an idle node sends per second. */
async function idleCost(size: number): Promise<number> {
  const { net } = await cluster(size);
  const before = net.messages;
  await net.line.run(20_000);
  return (net.messages - before) / size / 20;
}

longTest(
  "an idle node sends one probe and one ack a second, among 10 nodes as among 100",
  async () => {
    const few = await idleCost(10);
    expect(few).toBeGreaterThan(1.8);
    expect(few).toBeLessThan(2.2);
    expect((await idleCost(100)) / few).toBeCloseTo(1, 1);
  },
);

longTest("a dead member adds little traffic, among 10 nodes as among 100", async () => {
  for (const size of [10, 100]) {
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

test("a link that fails in one direction makes no node dead", async () => {
  const { net, states } = await cluster(5);
  net.cut.add("pn0>pn1");
  await net.line.run(40_000);
  expect(new Set(states("n1"))).toEqual(new Set(["alive"]));
});

test("a node that slept for 30 s declares nobody dead when it wakes up", async () => {
  const { net, hosts } = await cluster(5);
  const sleeper = hosts[0]!;
  const dead: string[] = [];
  sleeper.liveness.onChange((node, state) => {
    if (state === "dead") dead.push(node);
  });
  sleeper.parts.clock.frozen = true;
  await net.line.run(30_000);
  sleeper.parts.clock.thaw();
  await net.line.run(10_000);
  expect(dead).toEqual([]);
});

test("both sides of a network partition see it, and recover afterwards", async () => {
  const { net, hosts } = await cluster(5);
  for (const a of ["pn0", "pn1", "pn2"])
    for (const b of ["pn3", "pn4"]) {
      net.cut.add(`${a}>${b}`);
      net.cut.add(`${b}>${a}`);
    }
  const up = (index: number) =>
    [0, 1, 2, 3, 4].filter((other) => hosts[index]!.liveness.isUp(`n${other}`));
  await net.line.run(30_000);
  expect([up(0), up(4)]).toEqual([
    [0, 1, 2],
    [3, 4],
  ]);
  net.cut.clear();
  await net.line.run(40_000);
  expect([up(0), up(4)]).toEqual([
    [0, 1, 2, 3, 4],
    [0, 1, 2, 3, 4],
  ]);
});
