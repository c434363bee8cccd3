import { expect, onTestFinished, test } from "vitest";
import { migrateDataFolder } from "../../../src/migrations/data-folder.ts";
import { MIGRATIONS } from "../../../src/migrations/list.ts";
import { LIMITS } from "../../../src/domain/index.ts";
import { openCatalog } from "../../../src/storage/index.ts";
import { memoryDatabase, realClock, recordedLog } from "../../support/storage.ts";

const log = recordedLog();
const open = (database = memoryDatabase()) =>
  openCatalog({ dir: "unused", log, clock: realClock, openDatabase: async () => database });

test("the migrations are numbered without gaps", () => {
  expect(MIGRATIONS.map(({ number }) => number)).toEqual(MIGRATIONS.map((_, index) => index + 1));
});

test("a migration runs until it has ended once, and a folder with a later one is refused", async () => {
  const catalog = await open();
  onTestFinished(() => catalog.close());
  // The row as 0.5.0 leaves it.
  await catalog.table("setting").put("migrations", ["drop-oversized-ended", "drop-stray-tokens"]);
  const folder = { dataDir: "unused", catalog, clock: realClock, log };
  const runs: number[] = [];
  const [first, second] = [1, 2].map((number) => ({
    number,
    name: "count",
    run: async () => void runs.push(number),
  }));
  const interrupted = { ...second!, run: () => Promise.reject(new Error("cut")) };
  await expect(migrateDataFolder(folder, [first!, interrupted])).rejects.toThrow("cut");
  await migrateDataFolder(folder, [first!, second!]);
  await migrateDataFolder(folder, [first!, second!]);
  expect(runs).toEqual([1, 2]);
  await expect(migrateDataFolder(folder, [first!])).rejects.toMatchObject({
    code: "catalog_too_new",
  });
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
  await migrateDataFolder({ dataDir: "unused", catalog, clock: realClock, log });
  const kept: string[] = [];
  for await (const [key] of settings.range()) if (key.includes("/")) kept.push(key);
  expect(kept).toEqual(["ended-sandbox/small", "sandbox-tokens/own"]);
});

test("a sandbox's row gets today's form, and keeps its tokens", async () => {
  const catalog = await open();
  onTestFinished(() => catalog.close());
  const volumes = [{ name: "data", path: "/data" }];
  const tokens = { envd: "a", traffic: "b" };
  const row = {
    sandbox_id: "box",
    status: "RUNNING",
    labels: { "templatecenter.docker": "" },
    main: { pending: true, started_at: "2026-01-01T00:00:00Z" },
    restarted_at: "2026-01-01T00:01:00Z",
    volumes,
    spec: {},
  };
  await catalog.table("sandbox").put("box", { ...row, tokens });
  await migrateDataFolder({ dataDir: "unused", catalog, clock: realClock, log });
  expect(await catalog.table("sandbox").get("box")).toEqual({
    ...row,
    owner: { client: "docker" },
    mounts: volumes,
    wanted: { state: "command", cause: "policy" },
    has_tokens: true,
  });
  expect(await catalog.table("setting").get("sandbox-tokens/box")).toEqual(tokens);
});
