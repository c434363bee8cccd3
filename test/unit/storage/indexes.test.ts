/** Compares the catalog's indexes with passes over its entries. */
import { expect, it } from "vitest";
import {
  CLUSTER,
  PROJECTS,
  defineIndex,
  toCarrier,
  type Catalog,
  type Entry,
  type IndexRule,
} from "../../../src/domain/index.ts";
import { toPresentCatalog } from "../../../src/migrations/records/present-records.ts";
import { openCatalog } from "../../../src/storage/index.ts";
import { Dice } from "../../support/dice.ts";
import { memoryCatalog } from "../../support/records.ts";
import { SEED } from "../../support/seed.ts";
import {
  manualClock,
  memoryDatabase,
  recordedLog,
  replicaEntry,
  templateEntry,
  templateValue,
} from "../../support/storage.ts";
import { withTemplateLabels } from "../../../src/migrations/records/purposes.ts";

const WORDS = ["a", "ab", "b", "c"] as const;
const IDS = ["1", "10", "2", "3", "4", "5"] as const;

/** Several keys, also equal ones and none, and positions that repeat. */
const BY_LETTER = defineIndex("template", ({ last_error }) => last_error.split(""), {
  getPosition: ({ warning = "" }) => warning,
});
const REPLICAS_BY_ID = defineIndex("replica", (_replica, { id }) => [id]);
const BY_TEMPLATES_ERROR = defineIndex(
  "replica",
  (_replica, { id, catalog }) =>
    [catalog.get(CLUSTER, "template", id)?.value?.last_error ?? []].flat(),
  { follows: { kind: "template", by: REPLICAS_BY_ID } },
);
const RULES: readonly IndexRule[] = [BY_LETTER, BY_TEMPLATES_ERROR, PROJECTS];

function computeRows(catalog: Catalog, rule: IndexRule) {
  const projects = () =>
    Array.from(catalog.list("cluster"), ({ id, owner, value }) => ({
      id: id.replace("project-", ""),
      owner,
      value: value?.["project"] ? { project: value["project"] } : {},
    }));
  const entries = rule === PROJECTS ? projects() : [...catalog.list(rule.kind as "template")];
  return entries
    .map(({ id, owner, value }) => ({
      id,
      owner,
      value,
      keys: rule.listKeys(value as never, { id, owner, catalog }),
      position: rule.getPosition?.(value as never) ?? id,
    }))
    .sort((a, b) => Number(a.position > b.position) - Number(a.position < b.position));
}

function expectCurrent(catalog: Catalog, position: string): void {
  for (const rule of RULES) {
    const [index, all] = [catalog.index(rule), computeRows(catalog, rule)];
    expect(index.listKeys()).toEqual([...new Set(all.flatMap(({ keys }) => keys))].sort());
    for (const key of ["", ...WORDS]) {
      const rows = all.filter(({ keys }) => keys.includes(key));
      const later = rows.filter((row) => row.position > position);
      expect([
        index.list(key),
        index.count(key, position),
        index.findAfter(key, position)?.id,
        index.findBefore(key, position)?.id,
      ]).toEqual([
        rows.map(({ value }) => value),
        later.length,
        later[0]?.id,
        rows.findLast((row) => row.position < position)?.id,
      ]);
    }
  }
}

function chooseEntry(dice: Dice, version: number): Entry {
  const id = dice.pick(IDS);
  const [last_error, warning] = [dice.pick(["", "aa", ...WORDS]), dice.pick(WORDS)];
  const project = { name: id, created_at: warning, created_by: "test" };
  const carrier = toCarrier("project", id, dice.pick([{ project }, {}]));
  const entry = dice.pick<Entry>([
    { ...templateEntry(id, version), value: { ...templateValue(id), last_error, warning } },
    replicaEntry(id, dice.pick(["n1", "n2"]), version),
    { owner: CLUSTER, kind: "cluster", id: `project-${id}`, version, value: carrier },
  ]);
  return dice.below(4) === 0 ? { ...entry, value: undefined } : entry;
}

it("an index equals a fresh computation after changes, replication, purges and a restore", async () => {
  const dice = new Dice(SEED);
  const [source, replica, restored] = [
    await memoryCatalog(),
    await memoryCatalog(),
    await memoryCatalog(),
  ];
  const choosePosition = () => dice.pick([...WORDS, ...IDS]);
  let [heard, copied] = [0, 0];
  const failures: unknown[] = [];
  // The first subscriber of a batch already sees all of it.
  source.subscribe(() => {
    heard++;
    try {
      expectCurrent(source, "a");
    } catch (error) {
      failures.push(error);
    }
  });
  for (let step = 1; step <= 120; step++) {
    // Some entries are older than those that they meet.
    const choose = () => chooseEntry(dice, 5 + step - dice.below(5));
    await Promise.all([source.merge([choose(), choose()]), source.merge([choose()])]);
    if (dice.below(5) === 0)
      await source.purge([choose()].map((gone) => ({ ...gone, version: undefined })));
    const changes = await source.changes(copied, dice.below(5));
    copied = changes.at(-1)?.sequence ?? copied;
    await replica.merge(changes.map(({ entry }) => entry).reverse());
    if (step % 40 === 0)
      await restored.merge((await source.changes(0, Infinity)).map(({ entry }) => entry));
    for (const catalog of [source, replica, restored]) expectCurrent(catalog, choosePosition());
  }
  expect(heard).toBeGreaterThan(120);
  expect(failures).toEqual([]);
  expect(restored.index(BY_LETTER).listKeys()).not.toEqual([]);
});

it("an index has the write that a catalog finds on its disk after a failure", async () => {
  const database = memoryDatabase();
  const [log, clock] = [recordedLog(), manualClock()];
  const catalog = await openCatalog({
    dir: "unused",
    log,
    clock,
    openDatabase: async () => database,
  });
  expect(catalog.index(BY_LETTER).count("a")).toBe(0);
  const batch = database.batch.bind(database);
  database.batch = async (...input) => {
    database.batch = batch;
    await batch(...input);
    throw new Error("the flush has failed");
  };
  const value = { ...templateValue("1"), last_error: "a" };
  await expect(catalog.merge([{ ...templateEntry("1", 1), value }])).rejects.toThrow();
  await catalog.retryWrites?.();
  expect(catalog.index(BY_LETTER).count("a")).toBe(1);
});

it("a change evaluates a rule once, and only for its own entry", async () => {
  const catalog = await memoryCatalog();
  const evaluated: string[] = [];
  const rule = defineIndex("template", (_template, { id }) => (evaluated.push(id), [id]));
  await catalog.merge(IDS.map((id) => templateEntry(id, 1)));
  catalog.index(rule);
  expect(evaluated.splice(0)).toEqual(IDS);
  await catalog.merge([templateEntry("2", 2), replicaEntry("3", "n1", 1)]);
  expect(catalog.index(rule).count("2")).toBe(1);
  expect(evaluated).toEqual(["2"]);
});

it("a rule that throws fails its readers, but neither a write nor another index", async () => {
  const catalog = await memoryCatalog();
  const rule = defineIndex("template", () => JSON.parse("broken") as string[]);
  for (const used of [rule, BY_LETTER]) catalog.index(used);
  await catalog.merge([
    { ...templateEntry("1", 1), value: { ...templateValue("1"), last_error: "a" } },
  ]);
  expect(catalog.index(BY_LETTER).count("a")).toBe(1);
  expect(() => catalog.index(rule)).toThrow("broken");
});

it("a view's index has the view's values", async () => {
  const stored = await memoryCatalog();
  const present = toPresentCatalog(stored);
  const rule = defineIndex("template", ({ purpose }) => [purpose ?? "none"]);
  for (const catalog of [stored, present]) catalog.index(rule);
  const value = {
    ...withTemplateLabels({ ...templateValue("1"), purpose: "empty" }),
    purpose: undefined,
  };
  await stored.merge([{ ...templateEntry("1", 1), value }]);
  expect([stored, present].map((catalog) => catalog.index(rule).listKeys())).toEqual([
    ["none"],
    ["empty"],
  ]);
});
