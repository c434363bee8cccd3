/** Cuts the first start on each release's catalog short after every write. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { RELEASES, type Release } from "../../scripts/lib/released.mjs";
import { migrateDataFolder } from "../../src/migrations/data-folder.ts";
import { MIGRATIONS } from "../../src/migrations/list.ts";
import { levelDatabase } from "../../src/storage/database.ts";
import { type Database, openCatalog } from "../../src/storage/index.ts";
import { unpackReleased } from "../support/released.ts";
import { type MemoryDatabase, memoryDatabase, realClock, recordedLog } from "../support/storage.ts";

const VERSION_KEY = "00!schema";
const SANDBOX_KEYS = "11!";

/** Leaves out the row that each start raises. */
async function readRows(database: Database): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  await database.open();
  for await (const page of database.pages({})) for (const [key, text] of page) rows.set(key, text);
  rows.delete("00!sequence-ceiling");
  return rows;
}

async function loadReleased(release: Release, dataDir: string): Promise<MemoryDatabase> {
  await unpackReleased(release, "catalog", dataDir);
  const stored = await levelDatabase(join(dataDir, "catalog"));
  const rows = await readRows(stored).finally(() => stored.close());
  const database = memoryDatabase();
  const operations = [...rows].map(([key, value]) => ({ type: "put" as const, key, value }));
  await database.batch(operations, { sync: true });
  return database;
}

/** @returns what a kill would have left after each write */
async function start(database: MemoryDatabase, dataDir: string): Promise<MemoryDatabase[]> {
  const states: MemoryDatabase[] = [];
  const watched: Database = {
    ...database,
    async batch(operations, options) {
      await database.batch(operations, options);
      states.push(await database.copy());
    },
  };
  const [clock, log] = [realClock, recordedLog()];
  const catalog = await openCatalog({ dir: "", clock, log, openDatabase: async () => watched });
  await migrateDataFolder({ dataDir, catalog, clock, log }).finally(() => catalog.close());
  expect(catalog.stats().quarantined).toBe(0);
  return states;
}

const listSandboxes = (rows: Map<string, string>) =>
  [...rows.keys()].filter((key) => key.startsWith(SANDBOX_KEYS));

it.each(RELEASES)("the next start completes the conversion of %s's catalog", async (release) => {
  const dataDir = await mkdtemp(join(tmpdir(), "tc-released-"));
  onTestFinished(() => rm(dataDir, { recursive: true, force: true }));
  const database = await loadReleased(release, dataDir);
  const released = await readRows(database);
  const states = await start(database, dataDir);
  const converted = await readRows(database);
  expect(states.length).toBeGreaterThan(MIGRATIONS.length);
  expect(listSandboxes(converted)).toEqual(listSandboxes(released));

  for (const state of states) {
    // As a power cut does, this also takes the writes that were not flushed.
    await state.crash();
    expect((await readRows(state)).get(VERSION_KEY)).toBe("1:2");
    await start(state, dataDir);
    expect(await readRows(state)).toEqual(converted);
  }
});
