/** Reads runtime refs from a real LevelDB in a real thread. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Level } from "level";
import { afterAll, afterEach, beforeEach, expect, it } from "vitest";
import { createFacts } from "../../src/daemon/control/records/records.ts";
import { openRuntimeRefs } from "../../src/daemon/control/refs/runtime-refs.ts";
import { readRefsAhead } from "../../src/daemon/start/refs-ahead.ts";
import type { RuntimeRef } from "../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog, type ReadAhead } from "../../src/storage/index.ts";
import { compileSource } from "../support/compile.ts";
import { memoryRecords } from "../support/records.ts";
import {
  realClock as clock,
  recordedLog,
  replicaEntry,
  templateEntry,
} from "../support/storage.ts";

const compiled = await compileSource("daemon/start/refs-thread.ts");
const log = recordedLog();
let dir: string;
let catalog: OpenedCatalog;
let stored: readonly RuntimeRef[];

/** @param isLarge reports the table as large enough for a thread */
async function start(isLarge: boolean) {
  const ahead = readRefsAhead(log, compiled.entry);
  const large: ReadAhead = { ...ahead, read: (table) => ahead.read({ ...table, bytes: Infinity }) };
  catalog = await openCatalog({ dir, log, clock, readAhead: isLarge ? large : ahead });
  const state = {
    catalog,
    records: memoryRecords(catalog),
    facts: createFacts(catalog, clock, "a"),
  };
  const read = ahead.take();
  const refs = await openRuntimeRefs({ ...state, clock, log, nodeIp: "10.0.0.1" }, read);
  return { refs, isByThread: read !== undefined };
}

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-refs-"));
  const { refs, isByThread } = await start(false);
  expect(isByThread).toBe(false);
  await catalog.merge([templateEntry("snap-0", 1)]);
  await refs.acquire({ snapshot_id: "snap-0", sandbox_id: "own" }, "driver");
  const observed = Array.from({ length: 2_500 }, (_, at) => ({
    snapshot_id: `snap-${at % 3}`,
    sandbox_id: `sb-${at}`,
  }));
  await refs.refresh(observed, "runtime");
  await refs.releaseBySandbox("sb-7", "ended");
  stored = refs.active();
  expect(stored).toHaveLength(2_500);
  await catalog.close();
});
afterEach(async () => {
  await catalog.close();
  await rm(dir, { recursive: true, force: true });
});
afterAll(() => compiled.remove());

it("a thread reads all refs, and they can be changed afterwards", async () => {
  const { refs, isByThread } = await start(true);
  expect(isByThread).toBe(true);
  expect(refs.active()).toEqual(stored);
  expect(await refs.releaseBySandbox("sb-0", "ended")).toBe(1);
  const made = await refs.acquire({ snapshot_id: "snap-0", sandbox_id: "new" }, "runtime");
  expect(made.id).toBe(2_502);
  expect(refs.active()).toEqual([...stored.filter((ref) => ref.sandbox_id !== "sb-0"), made]);
  const named = ["new", "own", "sb-1002", "sb-1005", "sb-1008"];
  await expect.poll(() => catalog.get("a", "refs", "snap-0")?.value?.sandboxes).toEqual(named);
});

it("a damaged row is left to the main thread, which quarantines it", async () => {
  const level = new Level(dir);
  await level.put("18!0000000000000005", "1:{damaged");
  await level.close();
  for (const when of ["found", "in the quarantine"]) {
    const { refs, isByThread } = await start(true);
    expect([isByThread, catalog.stats().quarantined], when).toEqual([false, 1]);
    expect(refs.active()).toEqual(stored.filter(({ id }) => id !== 5));
    await catalog.close();
  }
});

it("a catalog that is large enough to be opened twice stays locked and writable", async () => {
  await start(false);
  await catalog.merge(Array.from({ length: 20_000 }, (_, at) => replicaEntry(`tpl-${at}`, "b", 1)));
  await catalog.close();
  const { refs } = await start(true);
  expect(await refs.releaseBySandbox("own", "ended")).toBe(1);
  await expect(openCatalog({ dir, log, clock })).rejects.toMatchObject({ code: "catalog_locked" });
});
