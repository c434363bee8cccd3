/** Tests what the audit log shows of cuts, and how it drops old rows and finds others. */
import { beforeEach, describe, expect, it } from "vitest";
import { createAudit, openCatalog, type Audit } from "../../../src/storage/index.ts";
import type { LocalTable } from "../../../src/domain/index.ts";
import { manualClock, memoryDatabase, recordedLog } from "../../support/storage.ts";

const clock = manualClock();
const rowKey = (sequence: number) => String(sequence).padStart(16, "0");
let table: LocalTable;
let audit: Audit;

beforeEach(async () => {
  const database = memoryDatabase();
  const options = { dir: "unused", log: recordedLog(), clock };
  const catalog = await openCatalog({ ...options, openDatabase: async () => database });
  table = catalog.table("audit");
  audit = createAudit(table, clock);
});

const write = async (count: number, more: { actor?: string } = {}) => {
  for (let at = 0; at < count; at++) {
    clock.time += 1_000;
    const row = { actor: "socket", request_id: "r", action: "DELETE /v1/templates/{id}", ...more };
    await audit.append({ ...row, subject: `tpl-${at}`, result: "ok" });
  }
};

describe("a cut", () => {
  it("at the end shows against a head that others have recorded", async () => {
    await write(5);
    const head = (await audit.head())!;
    expect(await audit.verify([head])).toMatchObject({ intact: true, rows: 5 });
    await table.delete(rowKey(5));
    await table.delete(rowKey(4));
    const again = createAudit(table, clock);
    expect(await again.verify()).toMatchObject({ intact: true, rows: 3 });
    expect(await again.verify([head])).toMatchObject({
      intact: false,
      sequence: 4,
      reason: expect.stringMatching(/^the end is missing: .* 5$/) as string,
    });
    // Rows that were written after the cut don't hide it.
    audit = again;
    await write(4);
    expect(await audit.verify([head])).toMatchObject({ intact: false, sequence: 5 });
  });

  it("at the beginning shows, unless the log itself has dropped the rows", async () => {
    await write(300);
    expect(await audit.trim(400)).toBe(0);
    expect(await audit.trim(100)).toBe(200);
    expect(await audit.verify()).toMatchObject({ intact: true, rows: 301 });
    await write(3);
    expect(await audit.trim(100)).toBeGreaterThan(0);
    expect(await audit.verify()).toMatchObject({ intact: true });
    const [first] = (await audit.search({}, { after: 0, limit: 1 })).rows;
    await table.delete(rowKey(first!.sequence));
    expect(await audit.verify()).toMatchObject({
      intact: false,
      sequence: 1,
      reason: `the rows before ${first!.sequence + 1} are missing`,
    });
  });

  it("stays explained when the daemon dies while it drops rows", async () => {
    await write(20);
    let left = 3;
    const dying = createAudit(table, clock, async (keys) => {
      for (const key of keys) {
        if (left-- === 0) throw new Error("killed");
        await table.delete(key);
      }
    });
    await expect(dying.trim(10)).rejects.toThrow("killed");
    audit = createAudit(table, clock);
    expect(await audit.verify()).toMatchObject({ intact: true });
    expect(await audit.trim(10)).toBeGreaterThan(0);
    expect(await audit.verify()).toMatchObject({ intact: true });
  });
});

it("counts rows from before the chain, and continues after them", async () => {
  const old = { actor: "socket", action: "a", subject: "s", result: "ok", request_id: "r" };
  for (const sequence of [1, 2]) await table.put(rowKey(sequence), { ...old, at: "2026-01-01" });
  await write(2);
  expect(await audit.verify()).toMatchObject({ intact: true, rows: 4, unchained: 2 });
  const {
    hash: _hash,
    previous: _previous,
    ...bare
  } = (await audit.search({}, { after: 2, limit: 1 })).rows[0]!;
  const head = (await audit.head())!;
  await table.put(rowKey(3), bare);
  // The row does not pass for an old one, because the next one names its hash.
  expect(await audit.verify([head])).toMatchObject({ intact: false, sequence: 4 });
});

it("finds rows by their parts, newest first, or those that came later", async () => {
  await write(3);
  await write(2, { actor: "token:ci" });
  const all = await audit.search({ actor: "CI" }, { limit: 10 });
  expect(all.rows.map(({ sequence }) => sequence)).toEqual([5, 4]);
  expect([all.more, all.head]).toEqual([false, 5]);
  const one = await audit.search({ subject: "tpl-1" }, { limit: 1 });
  expect([one.rows[0]?.sequence, one.more]).toEqual([5, true]);
  const next = await audit.search({ subject: "tpl-1" }, { limit: 1, before: one.reached });
  expect(next.rows[0]?.sequence).toBe(2);
  const later = await audit.search({}, { limit: 10, after: 3 });
  expect(later.rows.map(({ sequence }) => sequence)).toEqual([4, 5]);
  const since = (await audit.search({}, { after: 3, limit: 1 })).rows[0]!.at;
  expect((await audit.search({ since }, { limit: 10 })).rows).toHaveLength(2);
  expect((await audit.search({ until: since }, { limit: 10 })).rows).toHaveLength(3);
});
