import {
  chmod,
  link,
  mkdir,
  open,
  readFile,
  readdir,
  rm,
  stat,
  truncate,
  writeFile,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES, encodeChunkManifest } from "../../src/domain/index.ts";
import { openArtifactStore } from "../../src/storage/index.ts";
import {
  imageBytes,
  createManifest,
  recordedLog,
  createSidecar,
  withFolder,
  writeSparse,
} from "../support/storage.ts";

async function withStore<T>(work: (tools: Tools) => Promise<T>): Promise<T> {
  return withFolder(async (root) => work(await openTools(root)));
}

type Tools = Awaited<ReturnType<typeof openTools>>;

async function openTools(root: string) {
  const log = recordedLog();
  const workDir = join(root, "work");
  const options = { dir: join(root, "artifacts"), workDir, log, readManifest };
  const store = await openArtifactStore(options);
  const publish = async (id: string, bytes: Uint8Array, updatedAt?: string) => {
    const manifest = createManifest(bytes);
    const path = store.scratchPath(`${id}-build`);
    await writeSparse(path, bytes);
    return store.publish(path, manifest, createSidecar(id, manifest, updatedAt));
  };
  const scratch = () => readdir(join(root, "work", "artifacts"));
  const reopen = () => openTools(root);
  return { root, store, log, publish, scratch, reopen };
}

async function readContent(stream: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  for await (const part of stream) parts.push(part);
  return Buffer.concat(parts);
}

async function overwrite(path: string, at: number, byte: number): Promise<void> {
  const file = await open(path, "r+");
  await file.write(Buffer.from([byte]), 0, 1, at);
  await file.close();
}

describe("the artifact store", () => {
  it("publishes a file under its digest, and still has it after reopening", () =>
    withStore(async ({ store, publish, scratch, reopen }) => {
      const bytes = imageBytes(1, 20);
      const stored = await publish("rfs-1", bytes);
      expect(stored).toEqual(store.find("rfs-1"));
      expect((await readContent(await store.read("rfs-1"))).equals(bytes)).toBe(true);
      expect(await scratch()).toEqual([]);
      expect((await stat(stored.path)).mode & 0o777).toBe(0o600);
      const again = await reopen();
      expect(again.store.find("rfs-1")).toEqual(stored);
      expect(again.store.inventory()).toEqual([createSidecar("rfs-1", createManifest(bytes))]);
      expect(await again.store.manifest(stored.digest)).toEqual(createManifest(bytes));
      await again.store.verify(stored.digest);
    }));

  it("reads a range that includes both ends", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(1, 40);
      await publish("rfs-1", bytes);
      for (const [start, end] of [
        [0, 0],
        [65_535, 1_200_000],
        [bytes.length - 1, bytes.length - 1],
      ] as const) {
        const part = await readContent(await store.read("rfs-1", { start, end }));
        expect(part.equals(bytes.subarray(start, end + 1))).toBe(true);
      }
    }));

  it("stores equal bytes once, until the last id that names them is removed", () =>
    withStore(async ({ store, publish, scratch, reopen }) => {
      const bytes = imageBytes(1, 3);
      const { digest, path } = await publish("rfs-1", bytes);
      await publish("rfs-2", bytes);
      await store.addSidecar(digest, createSidecar("rfs-3", createManifest(bytes)));
      expect(await scratch()).toEqual([]);
      await store.remove("rfs-1");
      await store.remove("rfs-3");
      await store.remove("rfs-unknown");
      expect(store.find("rfs-1")).toBeUndefined();
      expect(store.find("rfs-2")?.path).toBe(path);
      expect((await reopen()).store.inventory()).toHaveLength(1);
      await store.remove("rfs-2");
      expect(store.findDigest(digest)).toBeUndefined();
      await expect(stat(path)).rejects.toMatchObject({ code: "ENOENT" });
      await expect(store.read("rfs-2")).rejects.toMatchObject({ code: "artifact_source_missing" });
      await expect(
        store.addSidecar(digest, createSidecar("rfs-2", createManifest(bytes))),
      ).rejects.toMatchObject({ code: "artifact_source_missing" });
    }));

  it("keeps a list of packages beside the bytes, and removes it with them", () =>
    withStore(async ({ store, publish, reopen }) => {
      const bytes = imageBytes(1, 3);
      const manifest = createManifest(bytes);
      const path = store.scratchPath("build");
      await writeFile(path, bytes);
      const list = Buffer.from("first");
      const { digest, ...made } = await store.publish(
        path,
        manifest,
        createSidecar("rfs-1", manifest),
        list,
      );
      await store.keepPackages(digest, Buffer.from("second"));
      const again = (await reopen()).store;
      expect(again.inventory()).toHaveLength(1);
      expect(await again.packages(digest)).toEqual(list);
      await store.remove("rfs-1");
      expect(await store.packages(digest)).toBeUndefined();
      await expect(stat(made.path)).rejects.toMatchObject({ code: "ENOENT" });
      // A node that fetched the bytes gets the list afterwards, as far as it still has them.
      await store.keepPackages(digest, list);
      expect(await store.packages(digest)).toBeUndefined();
      await publish("rfs-1", bytes);
      await store.keepPackages(digest, list);
      expect(await store.packages(digest)).toEqual(list);
    }));

  it("finishes reading a file that is removed meanwhile", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(4, 30);
      await publish("rfs-1", bytes);
      const stream = await store.read("rfs-1");
      await store.remove("rfs-1");
      expect((await readContent(stream)).equals(bytes)).toBe(true);
    }));

  it("drops the old bytes when an id is published with new ones", () =>
    withStore(async ({ store, publish, reopen }) => {
      const first = await publish("rfs-1", imageBytes(1, 3));
      const second = await publish("rfs-1", imageBytes(2, 3));
      expect(store.find("rfs-1")?.digest).toBe(second.digest);
      expect(store.findDigest(first.digest)).toBeUndefined();
      expect((await reopen()).store.find("rfs-1")?.digest).toBe(second.digest);
    }));

  it("refuses a file that does not match its manifest and sidecar", () =>
    withStore(async ({ store }) => {
      const bytes = imageBytes(1, 3);
      const manifest = createManifest(bytes);
      const path = store.scratchPath("build");
      await writeFile(path, bytes.subarray(1));
      const sidecar = createSidecar("rfs-1", manifest);
      const corrupt = { code: "artifact_corrupt" };
      await expect(store.publish(path, manifest, sidecar)).rejects.toMatchObject(corrupt);
      await writeFile(path, bytes);
      const other = createSidecar("rfs-1", createManifest(imageBytes(2, 3)));
      await expect(store.publish(path, manifest, other)).rejects.toMatchObject(corrupt);
      expect(store.inventory()).toEqual([]);
      await store.publish(path, manifest, sidecar);
    }));

  it.each(["", "..", "a/b", "../x", ".hidden", "a\0b"])("refuses the name %j", (name) =>
    withStore(async ({ store, publish }) => {
      expect(() => store.scratchPath(name)).toThrow(/not valid/);
      const manifest = createManifest(imageBytes(1, 1));
      const { digest } = await publish("rfs-1", imageBytes(1, 1));
      await expect(async () =>
        store.addSidecar(digest, createSidecar(name, manifest)),
      ).rejects.toMatchObject({ code: "invalid_request" });
    }),
  );

  it("names the damaged chunks, in data and in holes, and a rebuild repairs them", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(1, 40);
      const { digest, path } = await publish("rfs-1", bytes);
      await overwrite(path, 0, 255);
      await overwrite(path, 4 * CHUNK_SIZE_BYTES + 9, 1);
      await overwrite(path, bytes.length - 1, 255);
      await expect(store.verify(digest)).rejects.toMatchObject({
        code: "artifact_corrupt",
        meta: { chunks: [0, 4, 40], corrupt_chunks: 3 },
      });
      await publish("rfs-1", bytes);
      await store.verify(digest);
    }));

  it("repairs a snapshot's hard link to a damaged file too", () =>
    withStore(async ({ root, store, publish }) => {
      const bytes = imageBytes(1, 40);
      const { digest, path } = await publish("rfs-1", bytes);
      await link(path, join(root, "memory"));
      for (const at of [0, 4 * CHUNK_SIZE_BYTES + 9, bytes.length - 1])
        await overwrite(path, at, 255);
      await expect(store.verify(digest)).rejects.toMatchObject({ meta: { corrupt_chunks: 3 } });
      await publish("rfs-1", bytes);
      await store.verify(digest);
      expect((await readFile(join(root, "memory"))).equals(bytes)).toBe(true);
      expect(await readdir(join(root, "work", "artifacts"))).toEqual([]);
    }));

  it("reads whole chunks, and a shorter last one", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(1, 5, 300);
      const { digest } = await publish("rfs-1", bytes);
      const chunks = await store.readChunks(digest, [5, 0]);
      expect(chunks.map(({ length }) => length)).toEqual([300, CHUNK_SIZE_BYTES]);
      expect(Buffer.from(chunks[1] ?? []).equals(bytes.subarray(0, CHUNK_SIZE_BYTES))).toBe(true);
      const gone = { code: "artifact_source_missing" };
      await expect(store.readChunks(digest, [6])).rejects.toMatchObject(gone);
      const other = `sha256:${"0".repeat(64)}`;
      await expect(store.readChunks(other, [0])).rejects.toMatchObject(gone);
    }));

  it("marks bytes as suspect from a failed check until they are replaced", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(1, 20);
      const { digest, path } = await publish("rfs-1", bytes);
      expect(store.isSuspect(digest)).toBe(false);
      await overwrite(path, 0, 255);
      let paced = 0;
      const pace = async (read: number) => void (paced += read);
      await expect(store.verify(digest, { pace })).rejects.toMatchObject({
        code: "artifact_corrupt",
      });
      expect(paced).toBe(bytes.length);
      expect(store.isSuspect(digest)).toBe(true);
      const manifest = createManifest(bytes);
      const partial = await store.openPartial(createSidecar("rfs-1", manifest).artifact, manifest);
      for (let i = 0; i < partial.have.length; i++) {
        const at = i * CHUNK_SIZE_BYTES;
        if (partial.have.has(i)) continue;
        await partial.writeChunk(i, bytes.subarray(at, at + CHUNK_SIZE_BYTES));
      }
      await partial.finish();
      expect(store.isSuspect(digest)).toBe(false);
      await store.verify(digest);
    }));

  it("stops verifying when its signal is aborted", () =>
    withStore(async ({ store, publish }) => {
      const { digest } = await publish("rfs-1", imageBytes(1, 40));
      const signal = AbortSignal.abort(new Error("enough"));
      await expect(store.verify(digest, { signal })).rejects.toThrow("enough");
    }));

  it("does not find a file that was truncated or deleted, and accepts a new one in its place", () =>
    withStore(async ({ store, publish }) => {
      const bytes = imageBytes(1, 4);
      const { digest, path } = await publish("rfs-1", bytes);
      await truncate(path, 1_000);
      expect(store.find("rfs-1")).toBeUndefined();
      await expect(store.verify(digest)).rejects.toMatchObject({
        code: "artifact_source_missing",
      });
      await publish("rfs-1", bytes);
      await store.verify(digest);
      await rm(path);
      expect(store.findDigest(digest)).toBeUndefined();
    }));

  it("takes no space for the holes in a file's manifest", () =>
    withStore(async ({ store, publish }) => {
      const bytes = Buffer.concat([imageBytes(1, 2), Buffer.alloc(2_048 * CHUNK_SIZE_BYTES)]);
      const { digest, path } = await publish("rfs-1", bytes);
      const { size, blocks } = await stat(join(dirname(path), "chunks.bin"));
      expect(blocks * 512).toBeLessThan(size / 4);
      await store.verify(digest);
    }));

  it("replaces a folder in the file's place, and recreates a missing folder", () =>
    withStore(async ({ root, store, publish }) => {
      const bytes = imageBytes(1, 4);
      const { digest, path } = await publish("rfs-1", bytes);
      const folder = join(root, "artifacts", "sha256", digest.slice(7));
      for (const name of [path, join(folder, "chunks.bin")]) {
        await rm(path, { recursive: true });
        await rm(name, { force: true });
        await mkdir(join(name, "below"), { recursive: true });
        expect(store.find("rfs-1")).toBeUndefined();
        await publish("rfs-1", bytes);
        await store.verify(digest);
      }
      await rm(folder, { recursive: true });
      await publish("rfs-1", bytes);
      await store.verify(digest);
    }));

  it("refuses a damaged manifest, and a rebuild repairs it", () =>
    withStore(async ({ root, store, publish }) => {
      const bytes = imageBytes(1, 4);
      const { digest } = await publish("rfs-1", bytes);
      const hex = digest.slice(7);
      const chunks = encodeChunkManifest(createManifest(bytes));
      chunks[30] = (chunks[30] ?? 0) ^ 1;
      await writeFile(join(root, "artifacts", "sha256", hex, "chunks.bin"), chunks);
      await expect(store.manifest(digest)).rejects.toMatchObject({ code: "artifact_corrupt" });
      await publish("rfs-1", bytes);
      await store.verify(digest);
    }));

  it("quarantines damaged files when it opens, logs them, and keeps the rest", () =>
    withStore(async ({ root, publish, reopen }) => {
      const good = await publish("rfs-good", imageBytes(1, 2));
      const cut = await publish("rfs-cut", imageBytes(2, 2));
      await truncate(cut.path, 5);
      const bad = await publish("rfs-bad", imageBytes(3, 2));
      const side = join(root, "artifacts", "sha256", bad.digest.slice(7), "rfs-bad.json");
      await writeFile(side, "1:{}");
      await mkdir(join(root, "artifacts", "sha256", "stray"));
      await writeFile(join(root, "work", "artifacts", "half"), "x");
      await mkdir(join(root, "artifacts", "staging", "9"));
      await chmod(side, 0o600);

      const { store, log, scratch } = await reopen();
      expect(store.inventory().map(({ artifact }) => artifact.artifact_id)).toEqual(["rfs-good"]);
      expect(store.find("rfs-good")).toEqual(good);
      expect(log.lines.map(({ level }) => level)).toEqual(["error", "error"]);
      expect(await readdir(join(root, "artifacts", "damaged"))).toEqual([cut.digest.slice(7)]);
      // Its name is no digest, so the store leaves it for the search for orphans to report.
      expect(await readdir(join(root, "artifacts", "sha256"))).toContain("stray");
      expect(await scratch()).toEqual([]);
      expect(await readdir(join(root, "artifacts", "staging"))).toEqual([]);
      // Only the sidecar was bad. The bytes stay, so that the next build can use them.
      expect(store.findDigest(bad.digest)).toBeDefined();
      expect((await reopen()).log.lines).toEqual([]);
    }));
});
