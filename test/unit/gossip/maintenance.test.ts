import { expect, test } from "vitest";
import { MemberNet } from "../../support/members.ts";

test("a node that was admitted but never started does not vote, and can be removed", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  await net.admit(a, "lost");
  net.down.add("plost");
  await net.line.run(60_000);
  expect(Object.keys(a.config().members)).toEqual(["a", "lost"]);
  expect(a.config().voters.nodes).toEqual(["a"]);
  await net.run(a.cluster.admission.removeMember("lost"));
  expect(Object.keys(a.config().members)).toEqual(["a"]);
  await net.stop();
});

test("an admitted node becomes a voter soon after it starts", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const { enter } = await net.admit(a, "b");
  await net.line.run(7_000);
  await enter();
  await net.until("b to vote", () => a.config().voters.nodes.includes("b"), 2_000);
  await net.stop();
});

test("a member that is down does not become a voter right after another one's start", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  await net.admit(a, "b");
  net.down.add("pb");
  await net.until("b to be found dead", () => !a.cluster.liveness.isUp("b"));
  const fact = a.catalog.get("a", "node", "a")!;
  await a.catalog.merge([
    { ...fact, owner: "b", id: "b", value: { ...fact.value!, node_id: "b" } },
  ]);
  await net.halt(a);
  const again = await net.again(a);
  await net.line.run(30_000);
  expect(again.config().voters.nodes).toEqual(["a"]);
  await net.stop();
});
