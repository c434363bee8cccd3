import { describe, expect, it } from "vitest";
import { openCatalog } from "../../../src/storage/index.ts";
import {
  manualClock,
  memoryDatabase,
  recordedLog,
  templateEntry,
  type MemoryDatabase,
} from "../../support/storage.ts";

const KEY = "01!template\0snap-1\0@cluster";
const openOver = (database: MemoryDatabase, options: { forgetReplicated?: boolean } = {}) =>
  openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: manualClock(),
    openDatabase: async () => database,
    ...options,
  });
const put = (database: MemoryDatabase, key: string, value: string) =>
  database.batch([{ type: "put", key, value }], { sync: true });

async function listRows(database: MemoryDatabase) {
  const rows: (readonly [string, string])[] = [];
  for await (const page of database.pages({ gte: "00!", lt: "99!" })) rows.push(...page);
  return rows;
}

async function withRecord(): Promise<{ database: MemoryDatabase; text: string }> {
  const database = memoryDatabase();
  const catalog = await openOver(database);
  await catalog.merge([templateEntry("snap-1", 7), templateEntry("other", 1)]);
  await catalog.table("driver-snapshot").put("snap-1", { dir: "/data/templates/snap-1" });
  return { database, text: (await database.get(KEY)) ?? "" };
}

describe("a catalog that a newer release has written to", () => {
  it.each([
    [
      "a record",
      KEY,
      /record template\/snap-1 was stored in version 2, but this release knows at most 1/,
    ],
    ["a local row", "10!snap-1", /row driver-snapshot\/snap-1 was stored in version 2, but/],
    [
      "a kind of record",
      "01!shelf\0s-1\0@cluster",
      /record shelf\/s-1 .* of a kind that this release does not know/,
    ],
  ])("does not open for %s, and is not changed", async (_, key, message) => {
    const { database } = await withRecord();
    await put(database, key, '2:{"version":9,"sequence":9}');
    // Content that an ordinary start would repair.
    await put(database, "01!template\0other\0@cluster", "1:{torn");
    const before = await listRows(database);
    for (const forgetReplicated of [false, true]) {
      const opening = openOver(database, { forgetReplicated });
      await expect(opening).rejects.toMatchObject({ code: "catalog_too_new" });
      await expect(opening).rejects.toThrow(message);
      await expect(opening).rejects.toThrow(/install the newer release again/);
    }
    expect(await listRows(database)).toEqual(before);
  });

  it("restores rows that an older release has quarantined, once they can be read", async () => {
    const { database, text } = await withRecord();
    const quarantined = (key: string, value: string, at: number) =>
      put(
        database,
        `03!000000000000000${at}\0${key}`,
        `1:${JSON.stringify({ reason: "too new", at, key, base64: btoa(value) })}`,
      );
    await quarantined(KEY, text, 1);
    await quarantined("10!snap-1", '1:{"dir":"x"}', 2);
    await quarantined(
      "01!template\0other\0@cluster",
      text.replace('"version":7', '"version":1'),
      3,
    );
    await database.batch(
      [
        { type: "del", key: KEY },
        { type: "del", key: "10!snap-1" },
      ],
      { sync: true },
    );
    const catalog = await openOver(database);
    expect(catalog.get("@cluster", "template", "snap-1")?.version).toBe(7);
    expect(await catalog.table("driver-snapshot").get("snap-1")).toEqual({ dir: "x" });
    expect(catalog.quarantinedRows()).toEqual([]);
    // An existing record is not replaced by an older one.
    expect(catalog.stats().quarantined).toBe(1);
    const feed = await catalog.changes(0, 10);
    expect(feed.map(({ entry }) => entry.id)).toEqual(["other", "snap-1"]);
    expect((await openOver(database)).get("@cluster", "template", "snap-1")?.version).toBe(7);
  });

  it("does not restore what was replicated in a cluster that this node has left", async () => {
    const { database, text } = await withRecord();
    await put(database, KEY, "1:{torn");
    await openOver(database);
    await openOver(database, { forgetReplicated: true });
    const [quarantined] = (await listRows(database)).filter(([key]) => key.startsWith("03!"));
    const readable = (quarantined?.[1] ?? "").replace(btoa("1:{torn"), btoa(text));
    await put(database, quarantined?.[0] ?? "", readable);
    const catalog = await openOver(database);
    expect(catalog.get("@cluster", "template", "snap-1")).toBeUndefined();
    expect(catalog.quarantinedRow("template", "snap-1")).toBeDefined();
  });
});

describe("an unreadable row", () => {
  it("counts as a record of its id until a readable one exists", async () => {
    const { database } = await withRecord();
    await put(database, KEY, "1:{torn");
    await put(database, "10!snap-1", "?");
    for (let life = 0; life < 2; life++) {
      const catalog = await openOver(database);
      expect(await catalog.table("driver-snapshot").get("snap-1")).toBeUndefined();
      expect(catalog.quarantinedRow("template", "snap-1")).toMatchObject({
        owner: "@cluster",
        text: "1:{torn",
      });
      expect(catalog.quarantinedRow("driver-snapshot", "snap-1")).toBeDefined();
      expect(catalog.quarantinedRow("template", "other")).toBeUndefined();
    }
    const catalog = await openOver(database);
    await catalog.merge([templateEntry("snap-1", 8)]);
    await catalog.table("driver-snapshot").put("snap-1", { dir: "x" });
    expect(catalog.quarantinedRows()).toEqual([]);
    expect((await openOver(database)).quarantinedRows()).toEqual([]);
  });

  it("is deleted with its id", async () => {
    const { database } = await withRecord();
    await put(database, KEY, "1:{torn");
    await put(database, "10!snap-1", "?");
    const catalog = await openOver(database);
    await catalog.table("driver-snapshot").get("snap-1");
    await catalog.table("driver-snapshot").delete("snap-1");
    await catalog.merge([{ owner: "@cluster", kind: "template", id: "snap-1", version: 9 }]);
    expect(catalog.stats().quarantined).toBe(0);
    expect((await openOver(database)).stats().quarantined).toBe(0);
  });

  it("can be dropped for good, which leaves a tombstone of its record", async () => {
    const { database } = await withRecord();
    await put(database, KEY, "1:{torn");
    const catalog = await openOver(database);
    expect(await catalog.dropQuarantined("template", "other")).toBe(false);
    expect(await catalog.dropQuarantined("template", "snap-1")).toBe(true);
    const again = await openOver(database);
    for (const one of [catalog, again]) {
      expect(one.quarantinedRows()).toEqual([]);
      expect(one.get("@cluster", "template", "snap-1")).toMatchObject({ version: 1.7e12 });
      expect(one.get("@cluster", "template", "snap-1")?.value).toBeUndefined();
    }
  });
});
