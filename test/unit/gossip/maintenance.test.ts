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

async function form(size: number): Promise<MemberNet> {
  const net = new MemberNet();
  const first = await net.found("n0");
  for (let index = 1; index < size; index++) await net.join(first, `n${index}`);
  await net.line.run(5_000);
  return net;
}

test.each([3, 4])(
  "%i hosts are all replaced twice, while the dead ones stay members",
  async (size) => {
    const net = await form(size);
    for (let index = size; index < 3 * size; index++) {
      await net.halt(net.members[0]!);
      const { number } = net.members[0]!.config().voters;
      const added = await net.join(net.members[0]!, `n${index}`);
      await net.line.run(30_000);
      const { voters, members } = added.config();
      expect(Object.keys(members)).toHaveLength(index + 1);
      expect(voters.nodes).toHaveLength(3);
      expect(net.members.map(({ name }) => name)).toEqual(expect.arrayContaining(voters.nodes));
      expect(voters.number - number).toBeLessThanOrEqual(4);
    }
    await net.stop();
  },
);

test("a voter with a broken link to another voter is replaced once", async () => {
  const net = await form(4);
  const voters = () => net.members[0]!.config().voters;
  const { number, nodes } = voters();
  const [a, b] = nodes as [string, string];
  net.cut.add(`p${a}>p${b}`).add(`p${b}>p${a}`);
  await net.line.run(90_000);
  expect(voters().nodes.filter((name) => name === a || name === b)).toHaveLength(1);
  expect(voters().number).toBe(number + 2);
  await net.stop();
});
