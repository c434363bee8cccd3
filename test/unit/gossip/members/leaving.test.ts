import { expect, test } from "vitest";
import { MemberNet, type Member } from "../../../support/members.ts";

async function three() {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  const c = await net.join(a, "c");
  await net.until("three voters", () => a.config().voters.nodes.length === 3);
  return { net, a, b, c };
}

/** Makes this member the leader of some template and returns the id. */
async function lead(net: MemberNet, { cluster }: Member): Promise<string> {
  for (let index = 0; index < 50; index++) {
    const leadership = await net.run(cluster.elections.acquire(`t${index}`));
    if (leadership !== undefined) return leadership.templateId;
  }
  throw new Error("it leads nothing");
}

/** Leaves as the daemon does: it hands over its leaderships first. */
async function leave(net: MemberNet, { cluster }: Member): Promise<void> {
  await net.run(cluster.elections.releaseAll());
  await net.run(cluster.admission.leave());
  await net.run(cluster.stop());
}

test("a member that leaves no longer votes, and its name can join again", async () => {
  const { net, a, b, c } = await three();
  await leave(net, b);
  expect(Object.keys(a.config().members)).toEqual(["a", "c"]);
  expect(a.config().voters.nodes).toEqual(["a", "c"]);
  const again = await net.join(c, "b");
  await net.until("it to vote again", () => a.config().voters.nodes.includes("b"));
  await net.until("it to know", () => again.config().voters.nodes.includes("b"));
  await net.stop();
});

test("another node can lead a member's templates as soon as it has left", async () => {
  const { net, a, b, c } = await three();
  const template = await lead(net, b);
  const before = a.catalog.get("@cluster", "leader", template)?.value;
  await leave(net, b);
  const leaders = [];
  for (const { cluster } of [a, c]) {
    const leadership = await net.run(cluster.elections.acquire(template));
    if (leadership !== undefined) leaders.push(leadership);
  }
  expect(leaders).toHaveLength(1);
  expect(leaders[0]?.epoch).toBe((before?.epoch ?? 0) + 1);
  await net.stop();
});

/** Drains the member, and ends its vote as `cluster leave --move` does. */
async function handOverVote({ name, cluster }: Member): Promise<void> {
  await cluster.admission.setDrained(name, true);
  await cluster.admission.handOverVote();
}

test("two of three voters hand over their votes at once, and the third decides alone", async () => {
  const { net, a, b, c } = await three();
  const stop = async (member: Member) => {
    await handOverVote(member);
    await member.cluster.stop();
  };
  await net.run(Promise.all([stop(b), stop(c)]));
  await net.run(a.cluster.admission.removeMember("b"));
  expect(a.config().voters.nodes).toEqual(["a"]);
  await net.stop();
});

test("a voter keeps its vote while the others have no majority that responds", async () => {
  const { net, a, b, c } = await three();
  await net.halt(b);
  await expect(net.run(handOverVote(c))).rejects.toThrow("until b responds");
  expect(a.config().voters.nodes).toEqual(["a", "b", "c"]);
  await net.stop();
});

test("a leaving voter first ends the vote of one that was switched off while leaving", async () => {
  const { net, a, b, c } = await three();
  await net.run(b.cluster.admission.setDrained("b", true));
  await net.halt(b);
  await net.run(handOverVote(c));
  await net.halt(c);
  await net.run(a.cluster.admission.setDrained("a", false));
  expect(a.config().voters.nodes).toEqual(["a"]);
  await net.stop();
});

test("the only voter cannot leave a member behind that does not vote yet", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  await net.admit(a, "b");
  await expect(net.run(a.cluster.admission.leave())).rejects.toThrow(
    "until another member can vote",
  );
  await expect(net.run(handOverVote(a))).rejects.toThrow("until another member can vote");
  expect(Object.keys(a.config().members)).toEqual(["a", "b"]);
  await net.stop();
});

test("a leaving voter does not leave the cluster to drained voters", async () => {
  const { net, a, b, c } = await three();
  for (const { name } of [a, b]) await net.run(a.cluster.admission.setDrained(name, true));
  await expect(net.run(handOverVote(c))).rejects.toThrow("a node that stays has become a voter");
  await net.stop();
});

test("beside a voter that has just died, a leave and a removal change nothing until it is lost", async () => {
  const { net, a, b, c } = await three();
  await net.halt(c);
  const before = a.config();
  const refusal = "the cluster needs the vote of b until c responds";
  await expect(net.run(b.cluster.admission.leave())).rejects.toThrow(refusal);
  await expect(net.run(a.cluster.admission.removeMember("b"))).rejects.toThrow(refusal);
  expect((await net.run(a.cluster.registers.read("cluster", "config")))?.value).toEqual(before);
  await net.line.run(30_000);
  await leave(net, b);
  await net.run(a.cluster.admission.setDrained("a", false));
  expect(a.config().voters.nodes).toEqual(["a"]);
  await net.again(c);
  await net.until("c to vote again", () => a.config().voters.nodes.includes("c"));
  await net.stop();
});

test.each([
  ["passes its vote to a member without a vote", ["d"], false, ["a", "c", "d"]],
  ["ends that vote too if the leave is forced", [], true, ["a"]],
])("beside a voter that has just died, a leaving voter %s", async (_what, more, force, voters) => {
  const { net, a, b, c } = await three();
  for (const name of more) await net.join(a, name);
  await net.line.run(3_000);
  await net.halt(c);
  await net.run(b.cluster.admission.leave({ force }));
  await net.halt(b);
  await net.run(a.cluster.admission.setDrained("a", false));
  expect(a.config().voters.nodes).toEqual(voters);
  await net.stop();
});

test("a voter stays while the other two cannot reach each other", async () => {
  const { net, a, b } = await three();
  net.cut.add("pa>pc").add("pc>pa");
  await net.until("b to know", () => b.cluster.liveness.listBrokenLinks().length > 0);
  await expect(net.run(b.cluster.admission.leave())).rejects.toThrow("a and c reach each other");
  await net.run(a.cluster.admission.removeMember("c"));
  await net.stop();
});
