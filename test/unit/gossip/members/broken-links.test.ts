import { expect, test } from "vitest";
import { MemberNet } from "../../../support/members.ts";

async function three() {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  const c = await net.join(a, "c");
  await net.line.run(3_000);
  const allList = (links: string) => () =>
    net.members.every(
      ({ cluster }) =>
        cluster.liveness
          .listBrokenLinks()
          .map(({ nodes }) => nodes.join("-"))
          .join() === links,
    );
  return { net, a, b, c, allList };
}

test.each([
  ["both directions", ["pa>pc", "pc>pa"]],
  ["one direction", ["pa>pc"]],
])("all members know of a link that is cut in %s, until it is repaired", async (_what, cuts) => {
  const { net, a, b, allList } = await three();
  for (const cut of cuts) net.cut.add(cut);
  await net.until("all to know", allList("a-c"), 20_000);
  const links = b.cluster.liveness.listBrokenLinks();
  await net.line.run(20_000);
  expect(b.cluster.liveness.listBrokenLinks()).toEqual(links);
  expect([a, b].map(({ cluster }) => cluster.liveness.isLinkBroken("c"))).toEqual([true, false]);
  net.cut.clear();
  await net.until("the report to end", allList(""), 6_000);
  await net.stop();
});

test("a short cut, restarts and a death break no link", async () => {
  const { net, a, b, c } = await three();
  let changes = 0;
  for (const { cluster } of [a, b]) cluster.liveness.onLinkChange(() => changes++);
  let running = c;
  for (const downMs of [0, 2_000, 30_000]) {
    await net.halt(running);
    await net.line.run(downMs);
    net.cut.add("pa>pc").add("pc>pa");
    running = await net.again(running);
    await net.line.run(6_000);
    net.cut.clear();
    await net.line.run(5_000);
  }
  expect(changes).toBe(0);
  await net.stop();
});

test("the report ends with a member's death, and begins again with its return", async () => {
  const { net, a, c, allList } = await three();
  net.cut.add("pa>pc").add("pc>pa");
  await net.until("all to know", allList("a-c"));
  await net.halt(c);
  await net.until("the report to end", allList(""), 15_000);
  // The news of the return does not reach a.
  net.down.add("pa");
  await net.again(c);
  await net.line.run(30_000);
  net.down.delete("pa");
  await net.until("a to find the link broken", () => a.cluster.liveness.isLinkBroken("c"));
  await net.stop();
});
