import { beforeEach, expect, test } from "vitest";
import { type Records, createRecords } from "../../../../src/daemon/control/records/records.ts";
import { CLUSTER, type Catalog, type Entry } from "../../../../src/domain/index.ts";
import type { Registers } from "../../../../src/gossip/index.ts";
import {
  toPresentCatalog,
  toPresentRegisters,
} from "../../../../src/migrations/records/present-records.ts";
import { upgradeRecord } from "../../../../src/migrations/records/record-forms.ts";
import { loneRegisters, openMemoryCatalog } from "../../../support/snapshot-node.ts";
import { buildOf050, imageOf030, secretOf040 } from "./stored-values.ts";

let stored: Catalog;
let catalog: Catalog;
let records: Records;
let areAllUpgraded: boolean;

beforeEach(async () => {
  const opened = await openMemoryCatalog();
  const registers = loneRegisters(opened) as unknown as Registers;
  stored = opened;
  catalog = toPresentCatalog(stored);
  areAllUpgraded = false;
  records = createRecords(
    catalog,
    toPresentRegisters(registers, () => areAllUpgraded),
  );
});

test("a peer's record is read in the present form, and stays stored as it came", async () => {
  const heard: Entry[] = [];
  catalog.subscribe((entry) => heard.push(entry));
  await stored.merge([{ owner: CLUSTER, kind: "job", id: "a", version: 7, value: buildOf050 }]);
  const entry = catalog.get(CLUSTER, "job", "a");
  expect(entry).toMatchObject({ version: 7, value: { build: { restrictions: {} } } });
  expect([...catalog.list("job")][0]).toBe(entry);
  expect(heard[0]).toBe(entry);

  areAllUpgraded = true;
  expect(await records.read("job", "a")).toEqual(entry?.value);
  const [change] = await stored.changes(0, 10);
  expect([change?.entry.version, change?.entry.value]).toEqual([7, buildOf050]);
});

test.each([
  ["job", buildOf050],
  ["secret", secretOf040],
] as const)("a %s hides its restrictions until all members are upgraded", async (kind, old) => {
  const present = upgradeRecord(kind, old);
  expect(await records.update(kind, "a", () => present)).toEqual(present);
  expect(stored.get(CLUSTER, kind, "a")?.value).toEqual(old);
  await records.update(kind, "a", (current) => current);
  expect(stored.get(CLUSTER, kind, "a")?.value).toEqual(old);

  areAllUpgraded = true;
  await records.update(kind, "a", (current) => current);
  expect(stored.get(CLUSTER, kind, "a")?.value).toEqual(present);
  expect(await records.update(kind, "a", () => null)).toBeUndefined();
});

test("a template with the labels of a bundle is stored with fields", async () => {
  areAllUpgraded = true;
  await records.update("template", "a", () => imageOf030);
  const template = stored.get(CLUSTER, "template", "a")?.value;
  expect([template?.purpose, template?.image?.key]).toEqual([
    "image",
    imageOf030.labels?.["templatecenter.run"],
  ]);
});
