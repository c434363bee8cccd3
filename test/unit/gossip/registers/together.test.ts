import { expect, test } from "vitest";
import { Acceptor } from "../../../../src/gossip/registers/acceptor.ts";
import { Incarnations } from "../../../../src/gossip/registers/incarnations.ts";
import { together } from "../../../../src/gossip/registers/together.ts";
import { openMemoryCatalog } from "../../../support/snapshot-node.ts";
import { realClock } from "../../../support/storage.ts";

test("two voters that have not been compared do not count together", () => {
  const votes = [
    { voter: "a", unmet: [] },
    { voter: "b", unmet: ["a"] },
  ];
  expect(together(votes, 2)).toBeUndefined();
  const all = [...votes, { voter: "c", unmet: [] }];
  expect(together(all, 2)?.map(({ voter }) => voter)).toEqual(["a", "c"]);
  expect(together(all, 3)).toBeUndefined();
});

test("a voter refuses ballots below its raised floor, also after a restart", async () => {
  const catalog = await openMemoryCatalog();
  const open = async () => {
    const incarnations = new Incarnations(catalog, realClock, "one");
    const acceptor = new Acceptor(catalog, realClock, { isOpen: true }, incarnations);
    await acceptor.load();
    return acceptor;
  };
  const first = await open();
  await first.install({ number: 1, nodes: ["a"], previous: [] });
  await first.activate(1, []);
  await first.raiseFloor(1, 100);
  const late = { k: "template/one", a: { b: [99, "x"] as [number, string], n: 1, x: {} } };
  for (const acceptor of [first, await open()]) {
    expect(await acceptor.perform(1, [late])).toEqual([{ ok: false, promised: [100, ""] }]);
    expect(acceptor.row("template/one").accepted.version).toBe(0);
  }
  const second = await open();
  expect(await second.perform(1, [{ k: "template/one", p: [101, "x"] }])).toMatchObject([
    { ok: true },
  ]);
  await second.install({ number: 2, nodes: ["a"], previous: ["a"] });
  await second.activate(2, []);
  expect(await second.perform(2, [{ ...late, k: "template/two" }])).toEqual([{ ok: true }]);
  await catalog.close();
});
