/** Tests how a voter handles its disk. */
import { expect, test, vi } from "vitest";
import { AppError, type Catalog, type LocalTable } from "../../../../src/domain/index.ts";
import { Acceptor } from "../../../../src/gossip/registers/acceptor.ts";
import { memorySettings } from "../../../support/fake-net-membership.ts";
import { realClock } from "../../../support/real-clock.ts";
import { openMemoryCatalog } from "../../../support/snapshot-node.ts";

const incarnations = {
  step: () => ({ write: { table: "setting", key: "voter.lives" } as const, done: () => undefined }),
};

// Otherwise each request from a proposer would read the whole table while the disk is full.
test("a voter that cannot write refuses requests without reading its registers again", async () => {
  let readings = 0;
  const table = {
    async *range() {
      readings++;
    },
  } as unknown as LocalTable;
  const catalog: Catalog = {
    ...memorySettings(),
    table: () => table,
    get: () => undefined,
    merge: async (_, { local = [] } = {}) => {
      if (local.some(({ key }) => key !== "@voters")) throw new AppError("catalog_degraded");
      return [];
    },
    health: () => ({ writable: false, reason: "the disk is full", entries: 0 }),
  };
  const acceptor = new Acceptor(catalog, realClock, { isOpen: true }, incarnations);
  await acceptor.load();
  await acceptor.install({ number: 1, nodes: ["a"], previous: [] });
  await acceptor.activate(1, []);
  for (let turn = 0; turn < 3; turn++) {
    const requested = acceptor.perform(1, [{ k: "template/one", p: [1, "a"] }]);
    await expect(requested).rejects.toMatchObject({ code: "catalog_degraded" });
  }
  expect(readings).toBe(1);
});

test("a voter that took over only some registers does not serve, and continues after a restart", async () => {
  const catalog = await openMemoryCatalog();
  const start = async () => {
    const acceptor = new Acceptor(catalog, realClock, { isOpen: true }, incarnations);
    await acceptor.load();
    await acceptor.install({ number: 2, nodes: ["a", "b"], previous: ["b"] });
    return acceptor;
  };
  const ballot = { counter: 7, node: "b" };
  const numbers = Array.from({ length: 500 }, (_, at) => at);
  const readRow = (at: number, isBare: boolean) => ({
    promised: ballot,
    accepted: { ballot, version: 1, value: { at } },
    isBare,
  });
  const dump = (bare?: number) =>
    new Map(numbers.map((at) => [`job/${at}`, readRow(at, at === bare)]));
  await expect((await start()).activate(2, [dump(499)])).rejects.toThrow("job/499 is missing");
  const second = await start();
  expect([second.row("job/0").accepted.version, second.isServing(2)]).toEqual([1, false]);
  await second.activate(2, [dump()]);
  const third = await start();
  expect(third.isServing(2)).toBe(true);
  expect(numbers.map((at) => third.row(`job/${at}`).accepted.value)).toEqual(
    numbers.map((at) => ({ at })),
  );
  await catalog.close();
});

test("a new voter lists only the old deletions among the registers that it has copied", async () => {
  const ageMs = 3_600_000;
  const catalog = await openMemoryCatalog();
  const acceptor = new Acceptor(catalog, realClock, { isOpen: true }, incarnations);
  await acceptor.load();
  await acceptor.install({ number: 2, nodes: ["a", "b"], previous: ["b"] });
  const toRow = (agoMs: number, content = {}) => {
    const ballot = { counter: (realClock.now() - agoMs) * 1_000, node: "b" };
    return { promised: ballot, accepted: { ballot, version: 2, ...content }, isBare: false };
  };
  const rows = {
    "job/old": toRow(2 * ageMs),
    "job/recent": toRow(0),
    "job/existing": toRow(2 * ageMs, { value: {} }),
  };
  await acceptor.activate(2, [new Map(Object.entries(rows))]);
  expect(acceptor.listCopiedDeletions(ageMs)).toMatchObject([{ id: "old", version: 2 }]);
});

// The cluster can change no record meanwhile, and a turn of a busy event loop takes long.
test("a voter that stays takes few turns and flushes for the registers that it has", async () => {
  const catalog = await openMemoryCatalog();
  const clock = { ...realClock };
  const acceptor = new Acceptor(catalog, clock, { isOpen: true }, incarnations);
  const numbers = Array.from({ length: 5_000 }, (_, at) => at);
  const toDump = (readVersion: (at: number) => number) =>
    new Map(
      numbers.map((at) => {
        const version = readVersion(at);
        const ballot = { counter: version, node: "b" };
        const accepted = { ballot, version, value: { at } };
        return [`job/${at}`, { promised: ballot, accepted, isBare: false }];
      }),
    );
  await acceptor.load();
  await acceptor.install({ number: 2, nodes: ["a", "b"], previous: ["b"] });
  await acceptor.activate(2, [toDump(() => 1)]);
  await acceptor.install({ number: 3, nodes: ["a", "b", "c"], previous: ["a", "b"] });

  const readNewVersion = (at: number) => (at % 200 === 0 ? 2 : 1);
  const dumps = [toDump(readNewVersion)];
  const [turns, writes] = [vi.spyOn(clock, "sleep"), vi.spyOn(catalog, "merge")];
  await acceptor.lacking(dumps);
  await acceptor.activate(3, dumps);
  expect(turns.mock.calls.length).toBeLessThanOrEqual(20);
  // The 25 newer rows, and the voter's state.
  expect(writes).toHaveBeenCalledTimes(2);
  expect(acceptor.isServing(3)).toBe(true);
  expect(numbers.map((at) => acceptor.row(`job/${at}`).accepted.version)).toEqual(
    numbers.map(readNewVersion),
  );
  await catalog.close();
});
