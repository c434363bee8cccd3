/** Tests which results of build steps are found, and which go first. */
import { mkdtempSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  trimCachedParents,
  type CachedParentDeps,
} from "../../../../../src/daemon/control/builds/cached-parents.ts";
import {
  keyAfter,
  StepCache,
  type StepResult,
} from "../../../../../src/daemon/control/builds/step-cache.ts";
import { realFolders } from "../../../../../src/daemon/host/effects/folders.ts";
import type { DriverSnapshot } from "../../../../../src/domain/index.ts";
import { realRandom, recordingLog } from "../../../../support/http-app.ts";
import { makeUnreadable } from "../../../../support/file-damage.ts";

let dir: string;
let now = 0;
let lacks: string[] = [];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "tc-cache-"));
  lacks = [];
});
afterEach(() => rmSync(dir, { recursive: true }));

const driver = {
  name: "qemu",
  verifySnapshot: async ({ dir: own }: DriverSnapshot) =>
    lacks.includes(own) ? "a file" : undefined,
  removeSnapshot: ({ dir: own }: DriverSnapshot) => realFolders.remove(own),
} as const;

const open = (limitBytes = 100) =>
  new StepCache({
    driver,
    dir,
    limitBytes,
    folders: realFolders,
    random: realRandom,
    clock: { now: () => ++now },
    log: recordingLog([]),
  });

/** Keeps a result of 40 bytes. */
async function keep(cache: StepCache, ...path: string[]): Promise<StepResult> {
  const { id, dir: own } = cache.allocate();
  mkdirSync(own);
  const versions = { guest_image_version: "", agent_version: "", kernel_version: "", extra: {} };
  const snapshot = { templateId: id, driver: "qemu", dir: own, versions, bytes: 40, timings: {} };
  const made = await cache.keep({
    id,
    key: path.at(-1) ?? "",
    path,
    snapshot,
    ...(path.length === 1 && { parent: path[0] }),
  });
  cache.release(made);
  return made;
}

test("the result of the most steps is found, also by the next daemon", async () => {
  const cache = open();
  await keep(cache, "base");
  const made = await keep(cache, "base", "one");
  const found = await open().find(["base", "one", "two"]);
  expect(found).toMatchObject({ id: made.id, key: "one" });
  expect(await open().find(["other"])).toBeUndefined();
});

test("builds that start at the same time all find a result", async () => {
  const cache = open();
  const { id } = await keep(cache, "base");
  const found = await Promise.all(Array.from({ length: 8 }, () => cache.find(["base"])));
  expect(found.map((one) => one?.id)).toEqual(Array.from({ length: 8 }, () => id));
  expect(await open().find(["base"])).toMatchObject({ id });
});

test("results of earlier releases, which may hold ignored files, are deleted", async () => {
  const made = await keep(open(), "base");
  writeFileSync(join(made.snapshot.dir, "step.json"), JSON.stringify(made));
  expect(await open().find(["base"])).toBeUndefined();
  expect(readdirSync(dir)).toEqual([]);
});

test("the times of copied files are no part of a step's key", () => {
  const step = { type: "copy" as const, upload: "a", sources: ["."], to: "/" };
  expect(keyAfter("base", { ...step, times: "b" })).toBe(keyAfter("base", step));
  expect(keyAfter("base", { ...step, upload: "b" })).not.toBe(keyAfter("base", step));
});

test("the one that was not used for longest goes first, but none that a build holds", async () => {
  const cache = open();
  const [a, b] = [await keep(cache, "a"), await keep(cache, "b")];
  const used = await cache.find(["a"]);
  await keep(cache, "c");
  expect(await cache.find(["b"])).toBeUndefined();
  expect(cache.bytes).toBe(80);
  await cache.reclaim(1_000);
  expect(readdirSync(dir)).toEqual([used?.id]);
  if (used !== undefined) cache.release(used);
  await cache.reclaim(1);
  expect(readdirSync(dir)).toEqual([]);
  expect([a.key, b.key]).toEqual(["a", "b"]);
});

test("the result of a boot goes only after those of its steps, which link its memory", async () => {
  const cache = open(1_000);
  await keep(cache, "base");
  await keep(cache, "base", "one");
  await keep(cache, "base", "one", "two");
  const other = await keep(cache, "other");
  expect(await cache.reclaim(1)).toBe(40);
  expect(readdirSync(dir)).toHaveLength(3);
  expect(await cache.reclaim(80)).toBe(80);
  expect(readdirSync(dir)).toEqual([other.id]);
});

test("a forgotten result takes those with it that were made from it", async () => {
  const cache = open(1_000);
  await keep(cache, "base");
  await keep(cache, "base", "one");
  await keep(cache, "base", "one", "two");
  await cache.forget("one");
  expect(await cache.find(["base", "one", "two"])).toMatchObject({ key: "base" });
  expect(readdirSync(dir)).toHaveLength(1);
});

test("a damaged result is removed, and an earlier one is used", async () => {
  const cache = open();
  await keep(cache, "base");
  lacks.push((await keep(cache, "base", "one")).snapshot.dir);
  expect(await cache.find(["base", "one"])).toMatchObject({ key: "base" });
});

test("folders without a record are removed", async () => {
  mkdirSync(join(dir, "half"));
  await open().load();
  expect(readdirSync(dir)).toEqual([]);
});

test("a result whose record cannot be written is not held", async () => {
  const cache = open();
  const { snapshot } = await keep(cache, "base");
  rmSync(snapshot.dir, { recursive: true });
  await expect(cache.find(["base"])).rejects.toMatchObject({ code: "ENOENT" });
  expect(await cache.reclaim(1)).toBe(40);
});

test("keeps a result whose record cannot be read now", async () => {
  const { id, snapshot } = await keep(open(), "a");
  for (const name of readdirSync(snapshot.dir)) await makeUnreadable(join(snapshot.dir, name));
  await open().load();
  expect(readdirSync(dir)).toEqual([id]);
});

test("parents that only the cache keeps count for its limit, and the oldest goes first", async () => {
  const cache = open(2_500);
  const names = ["needed", "old", "used-again", "new"];
  for (const name of names) {
    await keep(cache, name);
    await keep(cache, name, `${name}-step`);
  }
  cache.release((await cache.find(["used-again", "used-again-step"]))!);
  const held = names.map((name) => ({
    artifact: { artifact_id: name, digest: name, data_bytes: 1_000 },
  }));
  const trim = (limited: StepCache) =>
    trimCachedParents({
      cache: limited,
      store: { inventory: () => held },
      cleanup: {
        recordedUses: () => (id: string) => (id === "needed" ? "it is wanted here" : undefined),
      },
    } as unknown as CachedParentDeps);
  expect(await trim(cache)).toBe(true);
  expect(cache.listParents()).toEqual(["needed", "new", "used-again"]);
  expect(readdirSync(dir)).toHaveLength(6);

  const small = open(500);
  await small.load();
  await trim(small);
  expect(small.listParents()).toEqual(["needed", "used-again"]);
});
