/** Data that is replaced again and again leaves only a bounded rest on the disk. */
import { randomBytes } from "node:crypto";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { expect, it } from "vitest";
import { createIdempotencyStore, openCatalog } from "../../../src/storage/index.ts";
import {
  realClock,
  recordedLog,
  templateEntry,
  waitFor,
  withFolder,
} from "../../support/storage.ts";

const MIB = 1024 ** 2;
const UPDATES = 80;
/** Live data is less than 11 MiB here. As much as 16 MiB may wait until files are merged. */
const MAX_BYTES = 40 * MIB;

async function folderBytes(dir: string): Promise<number> {
  const sizes = (await readdir(dir)).map((name) =>
    // LevelDB may delete a file meanwhile.
    stat(join(dir, name)).then(
      ({ size }) => size,
      () => 0,
    ),
  );
  return (await Promise.all(sizes)).reduce((sum, size) => sum + size, 0);
}

/** Text of 0.9 MB that cannot be compressed. */
const largeText = (): string => randomBytes(675_000).toString("base64");

const open = (dir: string) => openCatalog({ dir, log: recordedLog(), clock: realClock });

it("a template that is updated with large requests", () =>
  withFolder(async (dir) => {
    const catalog = await open(dir);
    for (let version = 1; version <= UPDATES; version++) {
      const entry = templateEntry("tpl-1", version);
      const request = { template_id: "tpl-1", notes: largeText() };
      const value = { ...entry.value!, request };
      // A voter writes each record twice: as an entry and as a register.
      const local = [{ table: "register", key: "template/tpl-1", value }] as const;
      await catalog.merge([{ ...entry, value }], { local });
    }
    await waitFor(async () => (await folderBytes(dir)) < MAX_BYTES);
    await catalog.close();
    expect(await folderBytes(dir)).toBeLessThan(MAX_BYTES);
  }));

it("large responses, which are kept for repeated requests", () =>
  withFolder(async (dir) => {
    const catalog = await open(dir);
    let store = createIdempotencyStore(catalog, realClock);
    let response = "";
    for (let at = 0; at < UPDATES; at++) {
      // The space counts across restarts.
      if (at === UPDATES / 2) store = createIdempotencyStore(catalog, realClock);
      response = largeText();
      await store.begin(`key-${at}`, "hash");
      await store.finish(`key-${at}`, response);
    }
    await waitFor(async () => (await folderBytes(dir)) < MAX_BYTES);
    const newest = await store.begin(`key-${UPDATES - 1}`, "hash");
    expect(newest).toEqual({ state: "replay", answer: response });
    // An old request is not carried out a second time.
    await expect(store.begin("key-0", "hash")).rejects.toMatchObject({
      code: "idempotency_answer_dropped",
    });
    await catalog.close();
    expect(await folderBytes(dir)).toBeLessThan(MAX_BYTES);
  }));
