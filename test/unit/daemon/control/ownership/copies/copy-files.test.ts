/** Held copies, moves and kept bases on real files: interrupted checks, and damage to each file. */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import {
  CopyFiles,
  type HeldCopy,
} from "../../../../../../src/daemon/control/ownership/copies/copy-files.ts";
import { HeldCopies } from "../../../../../../src/daemon/control/ownership/copies/held-copies.ts";
import { CheckpointCopy } from "../../../../../../src/daemon/control/ownership/moves/checkpoint-copy.ts";
import { CheckpointOffer } from "../../../../../../src/daemon/control/transfer/checkpoint-offer.ts";
import { KeptBases } from "../../../../../../src/daemon/control/transfer/kept-bases.ts";
import { readManifest } from "../../../../../../src/daemon/host/bulk/file-manifest.ts";
import { createCheckpointFiles } from "../../../../../../src/daemon/host/effects/checkpoint-files.ts";
import { realFolders } from "../../../../../../src/daemon/host/effects/folders.ts";
import type { ReadManifest } from "../../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../../src/storage/index.ts";
import { TABLE_SPACES, spaceKey } from "../../../../../../src/storage/spaces.ts";
import { DAMAGES } from "../../../../../support/file-damage.ts";
import { memoryDatabase, realClock, recordedLog } from "../../../../../support/storage.ts";

const NAMES = ["state", "pack", "memory", "data"];
const { signal } = new AbortController();
const gone = () => Promise.reject(new Error("the owner is gone"));
const lostOwner = { manifest: gone, chunks: gone };

/** A node that holds a checkpoint with a plain file, a pack, a base and a volume. */
async function setUp() {
  const dir = await mkdtemp(join(tmpdir(), "tc-copies-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const hooks: { beforeHashing?: (() => void) | undefined; storedBase?: string } = {};
  const read: ReadManifest = (...input) => {
    hooks.beforeHashing?.();
    return readManifest(...input);
  };
  const files = createCheckpointFiles({ clock: Date, readLarge: read, readSmall: read });
  const own = (name: string) => ({ name, path: join(dir, name) });
  for (const name of NAMES) await writeFile(own(name).path, randomBytes(10_000));
  const source = new CheckpointOffer(files);
  const pack = { ...own("pack"), series: "pack", chunkBytes: 4_096 };
  const offer = () =>
    source.replace([own("state"), pack, { ...own("memory"), isBase: true }], [own("data")], signal);
  const checkpoint = await offer();
  const saved = {
    record_id: "owner-a",
    checkpoint_id: "1",
    epoch: 0,
    taken_at: "",
    subject: { volumes: [] },
    checkpoint,
  };
  const log = recordedLog();
  const store = {
    isSuspect: () => false,
    findDigest: () => (hooks.storedBase && { path: hooks.storedBase }) as never,
  };
  const deps = {
    files,
    log,
    bases: new KeptBases({ files, store, driver: {}, dir: join(dir, "bases"), log }),
    folders: realFolders,
    copiesDir: join(dir, "copies"),
    closing: signal,
    replicas: { snapshot: () => undefined },
    // Files of this size reserve no space.
    space: {} as never,
  };
  const transfer = { source, signal, onProgress: () => undefined };
  const held = new CopyFiles(deps, saved.record_id);
  const copy: HeldCopy = await held.fetch(saved, [], transfer);
  const pathOf = (name: string) =>
    Object.values(held.locate(copy))
      .flat()
      .find((one) => one.name === name)!.path;
  return { dir, deps, hooks, offer, saved, transfer, held, copy, pathOf };
}

describe("the only copy of a checkpoint stays whole", () => {
  it.each([
    ["is aborted", (abort: AbortController) => abort.abort(new Error("stopping")), "stopping"],
    ["cannot read for a moment", () => expect.unreachable("EMFILE"), "the owner is gone"],
  ])("when its check %s", async (_, interrupt, message) => {
    const { hooks, held, copy, saved, transfer } = await setUp();
    const abort = new AbortController();
    hooks.beforeHashing = () => interrupt(abort);
    const check = held.fetch(saved, [copy], {
      ...transfer,
      source: lostOwner,
      signal: abort.signal,
    });
    await expect(check).rejects.toThrow(message);
    hooks.beforeHashing = undefined;
    await held.keepOnly([copy]);
    expect(await held.fetch(saved, [copy], { ...transfer, source: lostOwner })).toEqual(copy);
  });

  it("when its row cannot be read", async () => {
    const { deps, saved, transfer } = await setUp();
    await new CopyFiles(deps, "owner-unfinished").fetch(saved, [], transfer);
    const database = memoryDatabase();
    const catalog = await openCatalog({
      dir: "",
      log: deps.log,
      clock: realClock,
      openDatabase: async () => database,
    });
    const key = spaceKey(TABLE_SPACES.setting, "copies/owner-a");
    await database.batch([{ type: "put", key, value: "1:[{" }], { sync: true });
    const copies = new HeldCopies({
      ...deps,
      catalog,
      inventory: { saved: new Map() },
      nodes: { self: "a" },
    } as never);
    await copies.load();
    expect([copies.isDue("owner-a"), copies.isDue("owner-unfinished")]).toEqual([false, true]);
  });
});

describe.each(DAMAGES)("a file that is %s", (how, damage) => {
  const naming = (name: string) => ({
    code: expect.stringMatching(/^artifact_(corrupt|source_missing)$/) as string,
    message: expect.stringContaining(`${name} `) as string,
  });

  it.each(NAMES)("is named, kept, and repaired by the next save: %s of a copy", async (name) => {
    const { dir, deps, held, copy, saved, transfer, pathOf } = await setUp();
    await rm(join(dir, "bases"), { recursive: true });
    await damage(pathOf(name));
    const list = () => readdir(join(deps.copiesDir, saved.record_id));
    const before = await list();
    await expect(held.open(copy)).rejects.toMatchObject(naming(name));
    await expect(held.fetch(saved, [copy], { ...transfer, source: lostOwner })).rejects.toThrow(
      "gone",
    );
    expect(await list()).toEqual(before);
    expect(JSON.stringify(deps.log)).toContain(pathOf(name));
    await held.open(await held.fetch(saved, [copy], transfer));
    expect(await list()).toHaveLength(NAMES.length);
  });

  it.each(NAMES)("is not taken from a node that has offered it intact: %s", async (name) => {
    const { dir, deps, offer, saved, transfer } = await setUp();
    await rm(join(dir, "bases"), { recursive: true });
    await damage(join(dir, name));
    await expect(new CopyFiles(deps, "owner-b").fetch(saved, [], transfer)).rejects.toMatchObject({
      ...naming(name),
      code: how === "overwritten" ? "chunk_mismatch" : "artifact_source_missing",
    });
    if (/missing|unreadable/.test(how)) await expect(offer()).rejects.toMatchObject(naming(name));
  });

  it.each(["kept", "shared"])("does not reach a sandbox that arrives: a %s base", async (kind) => {
    const { dir, deps, hooks, saved, transfer, pathOf } = await setUp();
    const kept = join(dir, "bases", ...(await readdir(join(dir, "bases"))));
    if (kind === "shared") {
      hooks.storedBase = pathOf("memory");
      await rm(kept);
    }
    await damage(hooks.storedBase ?? kept);
    await deps.bases.sweep();
    const move = new CheckpointCopy({
      ...deps,
      ...transfer,
      dir: join(dir, "incoming"),
      imagePath: (name) => join(dir, "volumes", name),
    });
    const arrived = await move.update(saved.checkpoint, { isChanging: false, replicas: [] });
    for (const { name, path } of [...arrived, { name: "memory", path: kept }]) {
      expect(await readFile(path, "hex")).toBe(await readFile(join(dir, name), "hex"));
    }
    expect(JSON.stringify(deps.log).includes(hooks.storedBase ?? kept)).toBe(how !== "missing");
  });
});
