import { join } from "node:path";
import { once } from "node:events";
import { describe, expect, it } from "vitest";
import { openCatalog } from "../../../src/storage/index.ts";
import { levelDatabase } from "../../../src/storage/database.ts";
import { SPACES, spaceRange } from "../../../src/storage/spaces.ts";
import { realClock, recordedLog, withFolder } from "../../support/storage.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import { Dice } from "../../support/dice.ts";
import { SEED } from "../../support/seed.ts";

const open = (dir: string) => openCatalog({ dir, log: recordedLog(), clock: realClock });

/** Kills the writer after it has confirmed `lines` writes. */
async function writeUntilKilled(dir: string, from: number, lines: number): Promise<string[]> {
  const child = await startTypeScript("integration/storage/catalog-writer.ts", [dir, String(from)]);
  let text = "";
  let errors = "";
  child.stderr?.on("data", (data: Buffer) => (errors += data.toString()));
  child.stdout?.on("data", (data: Buffer) => {
    text += data.toString();
    if (text.split("\n").length > lines) child.kill("SIGKILL");
  });
  const [, signal] = (await once(child, "close")) as [number | null, string | null];
  if (signal !== "SIGKILL") throw new Error(`the writer ended by itself: ${errors}`);
  return text.split("\n").slice(1, -1);
}

async function countRows(dir: string, space: "01" | "02"): Promise<number> {
  const database = await levelDatabase(dir);
  await database.open();
  let count = 0;
  for await (const page of database.pages(spaceRange(space))) count += page.length;
  await database.close();
  return count;
}

describe("the catalog after kill -9", () => {
  it("has every confirmed write and consistent rows, at ten moments", async () => {
    await withFolder(async (parent) => {
      const dir = join(parent, "catalog");
      const newest = new Map<string, number>();
      const keys = new Set<string>();
      const dice = new Dice(SEED);
      let from = 0;
      for (let turn = 0; turn < 10; turn++) {
        const lines = 1 + dice.below(400);
        for (const line of await writeUntilKilled(dir, from, lines)) {
          const [id = "", version = "", key = ""] = line.split(" ");
          newest.set(id, Math.max(newest.get(id) ?? 0, Number(version)));
          keys.add(key);
          from = Math.max(from, Number(version));
        }
        // Checked before any repair: index rows and rows are written in the same batches.
        expect(await countRows(dir, SPACES.change)).toBe(await countRows(dir, SPACES.entry));
        const catalog = await open(dir);
        for (const [id, version] of newest) {
          const held = catalog.get("@cluster", "template", id)?.version ?? 0;
          expect(held, `${id} in turn ${turn}`).toBeGreaterThanOrEqual(version);
          from = Math.max(from, held);
        }
        const stored = new Set<string>();
        for await (const [key] of catalog.table("job-log").range()) stored.add(key);
        expect([...keys].filter((key) => !stored.has(key))).toEqual([]);
        const changes = await catalog.changes(0, 10_000);
        expect(changes).toHaveLength(catalog.stats().entries);
        expect(catalog.stats().quarantined).toBe(0);
        await catalog.close();
      }
      expect(keys.size).toBeGreaterThan(10);
    });
  });
});
