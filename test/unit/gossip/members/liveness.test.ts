import { expect, test } from "vitest";
import { AppError } from "../../../../src/domain/index.ts";
import { cluster } from "./liveness-cluster.ts";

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

test.each(["connects again", "starts again"])(
  "a dead node that %s is alive before the next period of probes",
  async (how) => {
    const { net, hosts, states } = await cluster(4);
    const { liveness } = hosts[1]!;
    net.down.add("pn1");
    if (how === "starts again") liveness.stop();
    await net.line.run(18_200);
    expect(new Set(states("n1"))).toEqual(new Set(["dead"]));
    net.reconnect("pn1");
    await net.line.run(50);
    liveness.start();
    await net.line.run(50);
    expect(new Set(states("n1"))).toEqual(new Set(["alive"]));
  },
);

test("a node that starts with a full disk still notices a dead member", async () => {
  const { net, hosts } = await cluster(3);
  const { liveness, parts } = hosts[0]!;
  liveness.stop();
  parts.catalog.merge = () => Promise.reject(new AppError("catalog_degraded"));
  liveness.start();
  for (const peer of ["pn1", "pn2"]) net.down.add(peer);
  await net.line.run(30_000);
  expect([liveness.getState("n1"), liveness.getState("n2")]).toEqual(["dead", "dead"]);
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
