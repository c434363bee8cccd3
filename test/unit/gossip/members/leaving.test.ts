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
    const lease = await net.run(cluster.leadership.acquire(`t${index}`));
    if (lease !== undefined) return lease.templateId;
  }
  throw new Error("it leads nothing");
}

/** Leaves as the daemon does: it hands over its leaderships first. */
async function leave(net: MemberNet, { cluster }: Member): Promise<void> {
  await net.run(cluster.leadership.releaseAll());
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
    const lease = await net.run(cluster.leadership.acquire(template));
    if (lease !== undefined) leaders.push(lease);
  }
  expect(leaders).toHaveLength(1);
  expect(leaders[0]?.epoch).toBe((before?.epoch ?? 0) + 1);
  await net.stop();
});
