import { hash } from "node:crypto";
import { describe, expect, it, vi } from "vitest";
import { LIMITS } from "../../../src/domain/index.ts";
import { createAudit, createIdempotencyStore, openCatalog } from "../../../src/storage/index.ts";
import { manualClock, memoryDatabase, recordedLog } from "../../support/storage.ts";
import { toFormerResponseKey } from "../../../src/migrations/files/idempotency-keys.ts";

async function setUp() {
  const clock = manualClock();
  const database = memoryDatabase();
  const open = () =>
    openCatalog({ dir: "unused", log: recordedLog(), clock, openDatabase: async () => database });
  return { clock, database, open, catalog: await open() };
}

describe("idempotency store", () => {
  it("replays the response to the same request, and refuses a different request", async () => {
    const { catalog, clock } = await setUp();
    const store = createIdempotencyStore(catalog, clock);
    expect(await store.begin("key\n1", "h")).toEqual({ state: "new" });
    await expect(store.begin("key\n1", "h")).rejects.toMatchObject({
      code: "idempotency_in_progress",
    });
    await expect(store.begin("key\n1", "other")).rejects.toMatchObject({
      code: "idempotency_mismatch",
    });
    await store.finish("key\n1", { status: 202 });
    const replay = { state: "replay", answer: { status: 202 } };
    expect(await store.begin("key\n1", "h")).toEqual(replay);
    expect(await store.begin("key\n1", "h")).toEqual(replay);
    await expect(store.begin("key\n1", "other")).rejects.toMatchObject({
      code: "idempotency_mismatch",
    });
  });

  it("knows after a crash that a request has begun, which a plain repetition ignores", async () => {
    const { catalog, clock } = await setUp();
    const crashed = createIdempotencyStore(catalog, clock);
    await crashed.begin("k", "h");
    await crashed.noteBegun("k", { sync: true });
    await expect(crashed.findOutcome("k")).rejects.toMatchObject({
      code: "idempotency_in_progress",
    });
    const store = createIdempotencyStore(catalog, clock);
    await expect(store.findOutcome("k")).rejects.toMatchObject({
      code: "idempotency_outcome_unknown",
    });
    expect(await store.findOutcome("other")).toEqual({ state: "new" });
    expect(await store.begin("k", "h")).toEqual({ state: "new" });
    await store.finish("k", { status: 204 });
    expect(await store.findOutcome("k")).toEqual({ state: "replay", answer: { status: 204 } });
  });

  it("accepts one of two equal requests, even if they arrive together", async () => {
    const { catalog, clock } = await setUp();
    const store = createIdempotencyStore(catalog, clock);
    const both = await Promise.allSettled([store.begin("k", "h"), store.begin("k", "h")]);
    expect(both.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
  });

  it("releases abandoned keys, and those of a process that has ended", async () => {
    const { catalog, clock, open } = await setUp();
    const store = createIdempotencyStore(catalog, clock);
    await store.begin("k", "h");
    store.abandon("k");
    expect(await store.begin("k", "h")).toEqual({ state: "new" });
    const next = createIdempotencyStore(await open(), clock);
    expect(await next.begin("k", "h")).toEqual({ state: "new" });
  });

  it("stores large responses again after the catalog could not be read once", async () => {
    const { catalog, clock } = await setUp();
    const table = catalog.table("idempotency");
    vi.spyOn(catalog, "table").mockReturnValue(table);
    const store = createIdempotencyStore(catalog, clock);
    const large = "x".repeat(20_000);
    vi.spyOn(table, "range").mockImplementationOnce(() => {
      throw new Error("the catalog is being reopened");
    });
    await store.begin("first", "h");
    await expect(store.finish("first", large)).rejects.toThrow("reopened");
    await store.begin("second", "h");
    await store.finish("second", large);
    expect(await store.begin("second", "h")).toEqual({ state: "replay", answer: large });
  });

  it("replays what an earlier release has stored, to the same request only", async () => {
    const { catalog, clock } = await setUp();
    const row = { body_hash: "h", at: clock.now(), answer: 1 };
    await catalog.table("idempotency").put(hash("sha256", "k"), row);
    const store = createIdempotencyStore(catalog, clock, toFormerResponseKey);
    expect(await store.begin("alice k", "h")).toEqual({ state: "replay", answer: 1 });
    expect(await store.begin("bob k", "other")).toEqual({ state: "new" });
  });

  it("drops the large responses of the caller who has the most", async () => {
    const { catalog, clock } = await setUp();
    const store = createIdempotencyStore(catalog, clock);
    const answer = "x".repeat(LIMITS.idempotencyBytes.each / 4);
    for (const key of ["alice 1", "bob 1", "bob 2", "bob 3", "bob 4"]) {
      await store.begin(key, "h");
      await store.finish(key, answer);
    }
    expect((await store.begin("alice 1", "h")).state).toBe("replay");
    await expect(store.begin("bob 1", "h")).rejects.toThrow("too large to be kept");
  });

  it("forgets responses when they expire", async () => {
    const { catalog, clock } = await setUp();
    const store = createIdempotencyStore(catalog, clock);
    await store.begin("old", "h");
    await store.finish("old", 1);
    clock.time += LIMITS.idempotencyTtlMs;
    await store.begin("young", "h");
    await store.finish("young", undefined);
    expect(await store.begin("old", "other")).toEqual({ state: "new" });
    expect(await store.sweep()).toBe(1);
    expect(await store.begin("young", "h")).toEqual({ state: "replay", answer: null });
  });
});

describe("audit log", () => {
  const input = (subject: string) => ({
    actor: "socket",
    request_id: "r",
    action: "template.delete",
    subject,
    result: "ok",
  });

  it("chains concurrent rows, and continues after it was opened again", async () => {
    const { catalog, clock, open } = await setUp();
    const audit = createAudit(catalog.table("audit"), clock);
    await Promise.all(["a", "b", "c"].map((subject) => audit.append(input(subject))));
    const again = createAudit((await open()).table("audit"), clock);
    const last = await again.append({ ...input("d"), details: { z: 1, a: 2 } });
    expect(last.sequence).toBe(4);
    expect((await again.search({}, { after: 1, limit: 2 })).rows.map((row) => row.subject)).toEqual(
      ["b", "c"],
    );
    expect(await again.verify()).toEqual({ intact: true, rows: 4, head: last.hash });
  });

  it("shows that a row was changed or deleted", async () => {
    const { catalog, clock } = await setUp();
    const table = catalog.table("audit");
    const audit = createAudit(table, clock);
    for (const subject of ["a", "b", "c"]) await audit.append(input(subject));
    const [, second] = (await audit.search({}, { after: 0, limit: 2 })).rows;
    await table.put("0000000000000002", { ...second, subject: "x" });
    expect(await audit.verify()).toMatchObject({ intact: false, sequence: 2 });
    await table.delete("0000000000000002");
    expect(await audit.verify()).toMatchObject({ intact: false, sequence: 2 });
  });

  it("continues its chain after failed writes", async () => {
    const { catalog, clock, database } = await setUp();
    const audit = createAudit(catalog.table("audit"), clock);
    await audit.append(input("a"));
    database.fail = new Error("no space");
    const failed = await Promise.allSettled([audit.append(input("b")), audit.append(input("c"))]);
    expect(failed.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    database.fail = undefined;
    clock.fire();
    while (!catalog.health().writable) await new Promise((resolve) => setImmediate(resolve));
    await audit.append(input("d"));
    expect(await audit.verify()).toMatchObject({ intact: true, rows: 2 });
  });
});
