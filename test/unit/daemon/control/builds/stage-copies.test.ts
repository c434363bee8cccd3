/** Tests when a copy from another stage is cached. The cache and the archives are real. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, expect, test } from "vitest";
import { BuildDisks } from "../../../../../src/daemon/control/builds/build-disks.ts";
import { Stage } from "../../../../../src/daemon/control/builds/stage.ts";
import { StepCache } from "../../../../../src/daemon/control/builds/step-cache.ts";
import { realFolders } from "../../../../../src/daemon/host/effects/folders.ts";
import {
  toCapabilities,
  type ArchiveEntry,
  type DriverSnapshot,
} from "../../../../../src/domain/index.ts";
import { changeArchive, listArchive, writeArchive } from "../../../../../src/formats/archives.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../../../../src/formats/tar/tar-writer.ts";
import { realClock, realRandom, recordingLog } from "../../../../support/http-app.ts";

type Files = Record<string, Partial<ArchiveEntry> & { text?: string }>;

const FILE = {
  kind: "file",
  linkName: "",
  mode: 0o644,
  uid: 0,
  gid: 0,
  mtimeSeconds: 1,
  deviceMajor: 0,
  deviceMinor: 0,
} as const;
const FILES: Files = {
  "etc/a": { text: "one" },
  "etc/b": { kind: "hardlink", linkName: "etc/a" },
  "etc/link": { kind: "symlink", linkName: "a" },
  "etc/folder": { kind: "directory" },
  "app/main": { text: "1" },
};
const OTHER = { ...FILES, "etc/a": { text: "two" } };
const copy = (path: string, more = {}) => ({
  type: "copy",
  stage: "source",
  sources: [path],
  to: path,
  keep_owner: true,
  exclude: ["*.log"],
  ...more,
});

function pack(files: Files) {
  const pieces = Object.entries(files).flatMap(([name, { text = "", ...entry }]) => [
    ...tarHeaders({ ...FILE, ...entry, name, sizeBytes: text.length }),
    Buffer.from(text),
    paddingFor(text.length),
  ]);
  return Readable.from([Buffer.concat([...pieces, ARCHIVE_END])]);
}

let dir: string;
beforeEach(() => void (dir = mkdtempSync(join(tmpdir(), "tc-stages-"))));
afterEach(() => rmSync(dir, { recursive: true }));

const nothing = async () => undefined;
const openCache = () =>
  new StepCache({
    driver: {
      name: "qemu",
      verifySnapshot: nothing,
      removeSnapshot: (one) => realFolders.remove(one.dir),
    },
    dir,
    limitBytes: Infinity,
    folders: realFolders,
    random: realRandom,
    clock: realClock,
    log: recordingLog([]),
  });

async function evictSource(): Promise<void> {
  const cache = openCache();
  await cache.load();
  expect(await cache.reclaim(Infinity, ({ path }) => path[0] === "source")).toBeGreaterThan(1);
}

async function takeSnapshot(where: { dir: string }) {
  mkdirSync(where.dir);
  return { driver: "qemu", dir: where.dir, bytes: 1 } as DriverSnapshot;
}

/**
 * Builds two stages as a new daemon would, and returns the steps that the second stage has run.
 * @param version distinguishes the steps of the source stage
 */
async function build(
  version: number,
  {
    files = FILES,
    firstReading = files,
    steps = [copy("/etc"), copy("/app")],
    forcesSource = false,
    env = [],
  }: {
    files?: Files;
    firstReading?: Files;
    steps?: object[];
    forcesSource?: boolean;
    env?: string[];
  } = {},
) {
  const cache = openCache();
  const done = { ran: [] as number[], guests: 0, readings: 0 };
  const access = {
    stat: async () => ({ type: "folder" }),
    folders: { make: async () => true },
    packAll: async () => pack(done.readings++ === 0 ? firstReading : files),
    unpack: (_to: string, archive: AsyncIterable<Uint8Array>) => buffer(archive),
  };
  const reserve = async () => ({ started: nothing, release: nothing });
  const deps = {
    cache,
    clock: realClock,
    archives: { list: listArchive, change: changeArchive, write: writeArchive },
    driver: {
      capabilities: toCapabilities(["buildSteps"]),
      restore: () => done.guests++,
      snapshotSandbox: takeSnapshot,
      remove: nothing,
      guest: () => access,
    },
    memory: { reserveBuild: reserve },
    space: { reserve },
    quotas: { within: (_project: unknown, _demand: unknown, work: () => unknown) => work() },
    guest: { memoryMib: 1 },
    buildDisks: new BuildDisks({}),
    buildEgress: new Map(),
    owner: {},
    sandboxesDir: dir,
    signal: new AbortController().signal,
  };
  const createStage = (key: string, own: object[], ran: number[]): Stage => {
    const boot = async () => {
      const where = cache.allocate();
      return cache.keep({ id: where.id, key, path: [key], snapshot: await takeSnapshot(where) });
    };
    const parent = { requestPath: [key], resolvePath: () => [key], boot, image: { env, user: "" } };
    const announce = (_text: string, step: { index: number; state: string }) =>
      step.state === "started" && ran.push(step.index);
    return new Stage(
      { ...deps, announce } as never,
      { steps: own, parent, getStage: () => source, location: String } as never,
    );
  };
  const source = createStage(
    "source",
    [{ type: "workdir", path: `/${version}`, force: forcesSource }],
    [],
  );
  const last = createStage("last", steps, done.ran);
  if (source.isForced) await source.make();
  const { id } = await last.make();
  for (const stage of [source, last]) await stage.release();
  expect(cache.list().filter(cache.isPinned)).toEqual([]);
  expect(deps.buildDisks.list()).toEqual([]);
  return { ...done, id };
}

test.each<[string, Files]>([
  ["other bytes", OTHER],
  ["another mode", { "etc/folder": { kind: "directory", mode: 0o700 } }],
  ["another owner", { "etc/a": { text: "one", uid: 1 } }],
  ["another group", { "etc/a": { text: "one", gid: 1 } }],
  ["another link target", { "etc/link": { kind: "symlink", linkName: "b" } }],
  ["a copy instead of a hard link", { "etc/b": { text: "one" } }],
  ["a file instead of a folder", { "etc/folder": {} }],
  ["a new empty file", { "etc/new": {} }],
  ["a later entry of the same name", { "etc/./a": { text: "two" } }],
])("a copy runs again for %s", async (_name, change) => {
  await build(1);
  expect((await build(2, { files: { ...FILES, ...change } })).ran).toEqual([0, 1]);
});

test("a copy runs again for a renamed file, and for the bytes behind an excluded hard link", async () => {
  const link = (name: string, text: string): Files => ({
    "etc/x.log": { text },
    [name]: { kind: "hardlink", linkName: "etc/x.log" },
  });
  await build(1, { files: link("etc/a", "1") });
  expect((await build(2, { files: link("etc/b", "1") })).ran).toEqual([0, 1]);
  expect((await build(3, { files: link("etc/a", "2") })).ran).toEqual([0, 1]);
});

test.each<[string, Files]>([
  ["other times", { ...FILES, "etc/a": { text: "one", mtimeSeconds: 9 } }],
  ["an excluded file", { ...FILES, "etc/new.log": {} }],
  ["the guest's host name", { ...FILES, "etc/hostname": { text: "other" } }],
  [
    "another order",
    {
      ...Object.fromEntries(Object.entries(FILES).reverse()),
      "etc/b": { text: "one" },
      "etc/a": { kind: "hardlink", linkName: "etc/b" },
    },
  ],
])("a copy stays cached in spite of %s", async (_name, files) => {
  const { id } = await build(1);
  expect(await build(2, { files })).toMatchObject({ ran: [], id });
});

test("a build continues at the first copy of changed files, and reads no files needlessly", async () => {
  expect(await build(1)).toMatchObject({ ran: [0, 1], guests: 3, readings: 4 });
  const files = { ...FILES, "app/main": { text: "2" } };
  expect(await build(2, { files })).toMatchObject({ ran: [1], guests: 3, readings: 3 });
  const steps = [copy("/etc"), copy("/app", { to: "/other" })];
  expect(await build(2, { files, steps })).toMatchObject({ ran: [1], guests: 2, readings: 2 });
});

test("an unchanged build starts no guest, even when its source stage was evicted", async () => {
  const { id } = await build(1);
  await build(2);
  await evictSource();
  for (const version of [1, 2]) expect(await build(version)).toMatchObject({ guests: 0, id });
});

test("an image does not mix the files of two builds of an evicted stage", async () => {
  await build(1, { steps: [copy("/etc")] });
  await evictSource();
  expect((await build(1, { files: OTHER })).ran).toEqual([0, 1]);
});

test("the new files of a forced stage reach this build and later builds", async () => {
  await build(1);
  const { ran, id } = await build(1, { files: OTHER, forcesSource: true });
  expect(ran).toEqual([0, 1]);
  expect(await build(1)).toMatchObject({ guests: 0, id });
});

test("a forced copy replaces the results of all builds with equal files", async () => {
  await build(1);
  const { ran, id } = await build(2, { steps: [copy("/etc", { force: true }), copy("/app")] });
  expect(ran).toEqual([0, 1]);
  expect(await build(1)).toMatchObject({ ran: [], id });
});

test("files that change between the scan and the copy are not cached under the scan's digest", async () => {
  await build(1, { firstReading: FILES, files: OTHER });
  expect((await build(2)).ran).toEqual([0, 1]);
});

test("steps run again on a parent with equal files and other variables", async () => {
  const steps = [{ type: "workdir", path: "/$NAME" }];
  await build(1, { steps, env: ["NAME=a"] });
  expect((await build(1, { steps, env: ["NAME=b"] })).ran).toEqual([0]);
});
