import { expect, onTestFinished, test } from "vitest";
import { migrate, type Migration } from "../../../../src/daemon/start/migrations/migrate.ts";
import { LIMITS } from "../../../../src/domain/index.ts";
import { openCatalog } from "../../../../src/storage/index.ts";
import { memoryDatabase, realClock, recordedLog } from "../../../support/storage.ts";

const log = recordedLog();
const open = (database = memoryDatabase()) =>
  openCatalog({ dir: "unused", log, clock: realClock, openDatabase: async () => database });

test("a migration runs once, and again after an interruption or a downgrade", async () => {
  const database = memoryDatabase();
  const start = async (migrations: Record<string, Migration>) => {
    const catalog = await open(database);
    await migrate(catalog, log, migrations).finally(() => catalog.close());
  };
  let runs = 0;
  const count = async () => {
    runs++;
  };
  await expect(start({ count: () => Promise.reject(new Error("cut")) })).rejects.toThrow("cut");
  await start({ count });
  await start({ count });
  expect(runs).toBe(1);
  // 0.2.0 writes this row when it opens a catalog.
  await database.open();
  await database.batch([{ type: "put", key: "00!sequence-ceiling", value: "1:90000" }], {
    sync: true,
  });
  await start({ count });
  await start({ count });
  expect(runs).toBe(2);
  // A release that has migrations, but not this one.
  await start({});
  await start({ count });
  expect(runs).toBe(3);
});

test("oversized records of deleted sandboxes and stray tokens are dropped, and nothing else", async () => {
  const catalog = await open();
  onTestFinished(() => catalog.close());
  const settings = catalog.table("setting");
  await settings.put("ended-sandbox/large", {
    info: { note: "x".repeat(LIMITS.endedRecordsBytes.total) },
  });
  await settings.put("ended-sandbox/small", { info: { note: "x" } });
  await catalog.table("sandbox").put("own", { has_tokens: true });
  await catalog.table("sandbox").put("reused", {});
  for (const id of ["own", "reused", "gone"]) await settings.put(`sandbox-tokens/${id}`, {});
  await migrate(catalog, log);
  const kept: string[] = [];
  for await (const [key] of settings.range()) if (key.includes("/")) kept.push(key);
  expect(kept).toEqual(["ended-sandbox/small", "sandbox-tokens/own"]);
});
