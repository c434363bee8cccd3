/**
 * Held copies, moves and stored bases on real files: interrupted checks, and damage to each file.
 */
import { randomBytes } from "node:crypto";
import { mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import {
  CopyFiles,
  type HeldCopy,
} from "../../../../../../src/daemon/control/ownership/copies/copy-files.ts";
import { HeldCopies } from "../../../../../../src/daemon/control/ownership/copies/held-copies.ts";
import { Offer } from "../../../../../../src/daemon/control/transfer/offer.ts";
import { Receiver } from "../../../../../../src/daemon/control/transfer/receiver.ts";
import { realFolders } from "../../../../../../src/daemon/host/effects/folders.ts";
import type { CheckpointFiles } from "../../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../../src/storage/index.ts";
import { TABLE_SPACES, spaceKey } from "../../../../../../src/storage/spaces.ts";
import { createTransferDeps } from "../../../../../support/disks.ts";
import { DAMAGES } from "../../../../../support/file-damage.ts";
import { memoryDatabase, realClock } from "../../../../../support/storage.ts";

const NAMES = ["state", "pack", "memory", "data"];
const { signal } = new AbortController();
const gone = () => Promise.reject(new Error("the owner is gone"));
const lostOwner = { manifest: gone, chunks: gone };

/** A node that holds a checkpoint with a plain file, a pack, a base and a volume. */
async function setUp() {
  const dir = await mkdtemp(join(tmpdir(), "tc-copies-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const hooks: { beforeHashing?: (() => void) | undefined; storedBase?: string } = {};
  const node = createTransferDeps(dir);
  const files: CheckpointFiles = {
    ...node.files,
    verify(...input) {
      hooks.beforeHashing?.();
      return node.files.verify(...input);
    },
  };
  const own = (name: string) => ({ name, path: join(dir, name) });
  for (const name of NAMES) await writeFile(own(name).path, randomBytes(10_000));
  const source = new Offer(createTransferDeps("/nonexistent"));
  const pack = { ...own("pack"), series: "pack", chunkBytes: 4_096 };
  const offer = async () => ({
    files: await source.add([own("state"), pack, { ...own("memory"), isFullMemory: true }], signal),
    volumes: await source.add([own("data")], signal),
  });
  const checkpoint = await offer();
  const saved = {
    record_id: "owner-a",
    checkpoint_id: "1",
    epoch: 0,
    taken_at: "",
    subject: { volumes: [] },
    checkpoint,
  };

  const store = {
    findDigest: () => (hooks.storedBase && { path: hooks.storedBase }) as never,
  };
  const deps = {
    ...node,
    files,
    receiver: new Receiver({ ...node, files, store }),
    folders: realFolders,
    copiesDir: join(dir, "copies"),
    closing: signal,
    replicas: { snapshot: () => undefined },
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
    const { deps, held, copy, saved, transfer, pathOf } = await setUp();
    for (const { digest } of deps.content.list()) await deps.content.drop(digest);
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
    for (const { digest } of deps.content.list()) await deps.content.drop(digest);
    await damage(join(dir, name));
    await expect(new CopyFiles(deps, "owner-b").fetch(saved, [], transfer)).rejects.toMatchObject({
      ...naming(name),
      code: how === "overwritten" ? "chunk_mismatch" : "artifact_source_missing",
    });
    if (/missing|unreadable/.test(how)) await expect(offer()).rejects.toMatchObject(naming(name));
  });

  it.each(["kept", "shared"])("does not reach a sandbox that arrives: a %s base", async (kind) => {
    const { dir, deps, hooks, saved, transfer, pathOf } = await setUp();
    const kept = deps.content.find(saved.checkpoint.files[2]!.digest)!.path;
    if (kind === "shared") {
      hooks.storedBase = pathOf("memory");
      await rm(kept);
    }
    await damage(hooks.storedBase ?? kept);
    const wanted = saved.checkpoint.files.map((file) => ({
      ...file,
      path: join(dir, "incoming", file.name),
    }));
    const arrived = await deps.receiver.receive(wanted, { ...transfer, earlier: [] });
    for (const { name, path } of [...arrived, { name: "memory", path: kept }]) {
      expect(await readFile(path, "hex")).toBe(await readFile(join(dir, name), "hex"));
    }
    expect(JSON.stringify(deps.log).includes(hooks.storedBase ?? kept)).toBe(how !== "missing");
  });
});

it("shares memory between subjects, but no file whose content a project could guess", async () => {
  const { deps, saved, transfer } = await setUp();
  const requests = vi.spyOn(transfer.source, "chunks");
  await new CopyFiles(deps, "owner-b").fetch(saved, [], transfer);
  const { files, volumes } = saved.checkpoint;
  const sent = [...files, ...volumes].filter((file) =>
    requests.mock.calls.some(([digest]) => digest === file.digest),
  );
  expect(sent.map(({ name }) => name)).toEqual(["state", "data"]);
});
