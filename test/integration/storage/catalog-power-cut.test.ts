/** The catalog's flush on a disk that loses its power. */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { open, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { openCatalog } from "../../../src/storage/index.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { realClock, recordedLog, withFolder } from "../../support/storage.ts";

const VALUE = "x".repeat(100_000);

it("makes earlier writes durable with a flush, also if LevelDB has begun a new log", async () => {
  const disk = await SmallDisk.makeForPowerCuts(64 * 1024 ** 2);
  onTestFinished(() => disk.remove());
  const options = { dir: join(disk.path, "catalog"), log: recordedLog(), clock: realClock };
  const listLogs = () => readdirSync(options.dir).filter((name) => name.endsWith(".log"));
  const keys: string[] = [];
  await withFolder(async (dir) => {
    const catalog = await openCatalog(options);
    // LevelDB soon replaces the old log by a flushed table. A pipe in that table's place delays it.
    const number = Number.parseInt(listLogs()[0]!, 10) + 2;
    const table = join(options.dir, `${String(number).padStart(6, "0")}.ldb`);
    const pipe = join(dir, "pipe");
    execFileSync("mkfifo", [pipe]);
    await symlink(pipe, table);
    try {
      while (listLogs().length === 1) {
        const key = `row-${1_000 + keys.length}`;
        await catalog.merge([], { local: [{ table: "setting", key, value: VALUE }], sync: false });
        keys.push(key);
      }
      await catalog.merge([]);
      expect(listLogs()).toHaveLength(2);
      disk.fail();
    } finally {
      // The table's write fails once the pipe's reader has come and gone.
      await (await open(pipe)).close();
      await catalog.close();
    }
    disk.mountCopy();
    await rm(table, { force: true });
  });
  const catalog = await openCatalog(options);
  onTestFinished(() => catalog.close());
  const found: string[] = [];
  for await (const [key] of catalog.table("setting").range({ prefix: "row-" })) found.push(key);
  expect(found).toEqual(keys);
});
