/** A backup has each chunk once, and its files are put together again in packs or as whole files. */
import { randomUUID } from "node:crypto";
import { link, mkdtemp, readFile, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, it, onTestFinished } from "vitest";
import { ChunkOrigins } from "../../src/daemon/control/backups/chunk-origins.ts";
import { BACKUP_SUM, toJson } from "../../src/daemon/control/backups/format.ts";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import {
  StagedFiles,
  getManifest,
  type Staged,
} from "../../src/daemon/control/backups/staged-files.ts";
import { captureRecords, writeBackup } from "../../src/daemon/control/backups/write.ts";
import { createLocalParts } from "../../src/daemon/control/bundles/export-parts.ts";
import {
  contentMembers,
  member,
  withEnd,
  writeBundle,
} from "../../src/daemon/control/bundles/write.ts";
import { CHUNK_SIZE_BYTES, chunkHash, createEmptyManifest } from "../../src/domain/index.ts";
import { FileContentStore } from "../../src/storage/index.ts";
import { HEADER, splitPieces, wantsAll } from "../support/backup.ts";
import { aManifest, fakeSignature } from "../support/bundle.ts";
import {
  damageChunk,
  listStoredChunks,
  measurePacks,
  numberedChunks,
  openPackingStore,
  publishPacked,
  publishWhole,
  readArtifact,
} from "../support/packs.ts";
import { createManifest, createSidecar, recordedLog, templateValue } from "../support/storage.ts";

const BASE = Array.from({ length: 35 }, (_, n) => n + 1);
const PARENT = numberedChunks([...BASE, 0, 1]);
const MEMORY = numberedChunks([50, 0, 2, 50, 51]);
/** Has chunks of both earlier files at other positions, and a short last chunk. */
const CHILD = Buffer.concat([numberedChunks([60, 51, ...BASE]), Buffer.from("end")]);
const FILES = [PARENT, MEMORY, CHILD];
const DISTINCT_BYTES = (BASE.length + 3) * CHUNK_SIZE_BYTES + 3;

/** A template, or with two files a snapshot. */
function createExport(files: readonly Buffer[], onRead: (bytes: number) => void = () => undefined) {
  const contents = files.map((bytes) => {
    const manifest = createManifest(bytes);
    const read = async (target: Uint8Array, offset: number, length: number, position: number) => {
      onRead(length);
      return { bytesRead: bytes.copy(target, offset, position, position + length) };
    };
    const { digest } = createSidecar("", manifest).artifact;
    return { manifest, digest, file: { read, close: async () => undefined } };
  });
  const manifest = aManifest(contents[0]!);
  if (contents[1] !== undefined) {
    manifest.kind = manifest.template.kind = "snapshot";
    manifest.template.template_id = "snap-1";
    manifest.snapshot = { driver: "qemu", description: {} };
    manifest.files.push({ ...aManifest(contents[1]).files[0]!, name: "memory" });
  }
  const body = writeBundle({ manifest, contents, sign: async (text) => fakeSignature(text) });
  return { manifest, contents, body, parts: createLocalParts(contents) };
}

async function backUp() {
  const sources = [[PARENT], [PARENT, MEMORY], [CHILD]];
  const records = captureRecords({ list: () => [] });
  for (const n of sources.keys()) records.template.set(`tpl-${n}`, templateValue(`tpl-${n}`));
  let readBytes = 0;
  const open = async () => createExport(sources.shift()!, (bytes) => (readBytes += bytes));
  const bytes = await buffer(writeBackup({ header: HEADER, records, open, isWanted: wantsAll }));
  return { bytes, readBytes };
}

async function openNode(form: string) {
  const dir = await mkdtemp(join(tmpdir(), "tc-backup-"));
  const store = await openPackingStore(dir);
  if (form === "packs") store.packed.enable(() => true);
  const reserved = { bytes: 0 };
  const files = new StagedFiles({
    store,
    content: new FileContentStore(dir, recordedLog()),
    checkpointFiles: { link: async () => false, verify: async () => false },
    random: { uuid: randomUUID, bytes: (count) => new Uint8Array(count) },
    folders: { link, remove: (path) => rm(path, { force: true }) },
    space: {
      async reserve(bytes) {
        reserved.bytes += bytes;
        return { wrote: () => undefined, release: () => undefined };
      },
    },
  });
  onTestFinished(() => files.drop().then(() => rm(dir, { recursive: true })));
  const collect = () => store.packed.collect({ isThorough: true });
  /** Collects chunks after each step. @returns a function that completes and compares the files */
  const read = async (bytes: Buffer) => {
    const all: Staged[] = [];
    const { origins } = await readBackup(splitPieces(bytes), async (_bundle, ...file) => {
      const { staged, sink } = await files.begin(...file);
      all.push(staged);
      await collect();
      return sink;
    });
    await files.finish();
    return async (expected: readonly Buffer[]) => {
      expect(all).toHaveLength(expected.length);
      for (const [n, staged] of all.entries()) {
        await files.complete(staged, origins);
        await collect();
        const { place } = staged;
        const manifest = getManifest(staged);
        const id = `rfs-${n}`;
        if (typeof place !== "string")
          await place.packed.publish(manifest, createSidecar(id, manifest));
        const found = await (typeof place === "string" ? readFile(place) : readArtifact(store, id));
        expect(found.equals(expected[n]!), `file ${n}`).toBe(true);
      }
    };
  };
  const listScratch = () => readdir(join(dir, "work/artifacts"));
  return { store, files, reserved, read, collect, listScratch };
}

it("reads and stores each chunk once", async () => {
  const { bytes, readBytes } = await backUp();
  expect(readBytes).toBe(DISTINCT_BYTES);
  expect(bytes.length).toBeLessThan(DISTINCT_BYTES + CHUNK_SIZE_BYTES);
  expect((await readBackup(splitPieces(bytes))).header.version).toBe(3);
});

it.each(["packs", "whole files"])("restores into %s beside the collector", async (form) => {
  const node = await openNode(form);
  const compare = await node.read((await backUp()).bytes);
  expect(node.reserved.bytes).toBeLessThan(DISTINCT_BYTES + CHUNK_SIZE_BYTES);
  await compare(FILES);
  expect(await node.listScratch()).toHaveLength(form === "packs" ? 1 : 3);
  const stored = listStoredChunks(node.store.packed.dir, "packs");
  expect(stored).toHaveLength(form === "packs" ? BASE.length + 3 : 0);
});

it("restores the whole images of format 1 straight into packs", async () => {
  async function* members() {
    yield* member("backup.json", toJson(HEADER));
    for (const { manifest, contents } of [createExport([PARENT]), createExport([CHILD])]) {
      yield* member("manifest.json", toJson(manifest));
      yield* contentMembers(0, contents[0]!, undefined);
    }
    yield* member("end.json", toJson({ missing: [] }));
  }
  const node = await openNode("packs");
  const compare = await node.read(await buffer(withEnd(members(), BACKUP_SUM)));
  await compare([PARENT, CHILD]);
  expect(await node.listScratch()).toEqual([]);
  expect(node.reserved.bytes).toBeLessThan(DISTINCT_BYTES + CHUNK_SIZE_BYTES);
  expect(listStoredChunks(node.store.packed.dir, "packs")).toHaveLength(BASE.length + 3);
});

it.each(["packs", "whole files"])("needs no space for an image that is in %s", async (form) => {
  const node = await openNode(form);
  await (form === "packs" ? publishPacked : publishWhole)(node.store, "rfs-held", PARENT);
  // The backup's copy must replace this chunk.
  const name = Buffer.from(chunkHash(createManifest(PARENT), 5)).toString("hex");
  if (form === "packs") damageChunk(node.store.packed.dir, name);
  const compare = await node.read((await backUp()).bytes);
  expect(node.reserved.bytes).toBeLessThanOrEqual(4 * CHUNK_SIZE_BYTES);
  await compare(FILES);
});

it.each(["files/0/chunks.deflated", "files/0/0.plain", "end.json"])(
  "leaves nothing of a backup that is cut or changed in its last %s",
  async (name) => {
    const { bytes } = await backUp();
    const at = bytes.lastIndexOf(name) + 520;
    for (const bad of [
      bytes.subarray(0, at),
      Buffer.from(bytes).fill(bytes[at]! ^ 1, at, at + 1),
    ]) {
      const node = await openNode("packs");
      await expect(node.read(bad)).rejects.toMatchObject({ code: "backup_invalid" });
      expect(measurePacks(node.store.packed.dir)).toBeGreaterThan(0);
      await node.files.drop();
      await node.collect();
      expect(measurePacks(node.store.packed.dir)).toBe(0);
      expect(await node.listScratch()).toEqual([]);
    }
  },
);

it("finds the first occurrence of each of many chunks", () => {
  const toManifest = (hashes: Buffer) => ({
    ...createEmptyManifest((hashes.length / 32) * CHUNK_SIZE_BYTES),
    hashes,
  });
  const origins = new ChunkOrigins();
  expect(origins.add(toManifest(numberedChunks([1, 2, 3])))).toHaveLength(3 * 2_048);
  const second = toManifest(numberedChunks([3, 0, 4, 1, 2, 4]));
  expect(origins.add(second)).toEqual(Array.from({ length: 2_048 }, (_, n) => 4_096 + n));
  expect(origins.find(second, 7)).toEqual({ file: 0, index: 4_103 });
  expect(origins.find(second, 5 * 2_048)).toEqual({ file: 1, index: 4_096 });
});
