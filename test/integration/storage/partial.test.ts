import { mkdir, readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { describe, expect, it } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES } from "../../../src/domain/index.ts";
import { openArtifactStore } from "../../../src/storage/index.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import {
  imageBytes,
  createManifest,
  recordedLog,
  createSidecar,
  withFolder,
} from "../../support/storage.ts";

const openStore = (root: string) =>
  openArtifactStore({
    dir: join(root, "artifacts"),
    workDir: join(root, "work"),
    log: recordedLog(),
    readManifest,
  });

const bytes = imageBytes(7, 40);
const manifest = createManifest(bytes);
const { artifact } = createSidecar("rfs-1", manifest);
const chunkBytes = (index: number) =>
  bytes.subarray(index * CHUNK_SIZE_BYTES, (index + 1) * CHUNK_SIZE_BYTES);

describe("a partial artifact", () => {
  it("serves its chunks, keeps holes sparse, and becomes an ordinary artifact", () =>
    withFolder(async (root) => {
      const store = await openStore(root);
      const partial = await store.openPartial(artifact, manifest);
      expect(partial.have.count).toBe(14);
      await expect(store.openPartial(artifact, manifest)).rejects.toMatchObject({
        code: "wrong_status",
      });
      await partial.writeChunk(39, chunkBytes(39));
      const [written, ...others] = await partial.readChunks([39]);
      expect(Buffer.from(written!).equals(chunkBytes(39))).toBe(true);
      expect(others).toEqual([]);
      await expect(partial.readChunks([0])).rejects.toMatchObject({
        code: "artifact_source_missing",
      });
      await expect(partial.writeChunk(0, chunkBytes(40))).rejects.toMatchObject({
        code: "chunk_mismatch",
      });
      await expect(partial.finish()).rejects.toMatchObject({ code: "artifact_corrupt" });
      for (let i = 0; i < 40; i++)
        if (!partial.have.has(i)) await partial.writeChunk(i, chunkBytes(i));
      const stored = await partial.finish();
      await partial.close();
      expect((await readFile(stored.path)).equals(bytes)).toBe(true);
      expect((await stat(stored.path)).blocks * 512).toBeLessThan(30 * CHUNK_SIZE_BYTES);
      expect(await readdir(join(root, "artifacts", "partial"))).toEqual([]);
      await store.verify(stored.digest);
    }));

  it("can be opened again after its last checkpoint has failed", () =>
    withFolder(async (root) => {
      const store = await openStore(root);
      const first = await store.openPartial(artifact, manifest);
      await first.writeChunk(0, chunkBytes(0));
      await mkdir(join(dirname(first.path), "have.bin"));
      await expect(first.close()).rejects.toThrow("EISDIR");
      const second = await store.openPartial(artifact, manifest);
      expect(second.have.has(0)).toBe(false);
      await second.close();
    }));

  it("resumes where it was closed, and checks its map against the bytes", () =>
    withFolder(async (root) => {
      const first = await (await openStore(root)).openPartial(artifact, manifest);
      for (const i of [0, 2, 3]) await first.writeChunk(i, chunkBytes(i));
      await first.close();
      const store = await openStore(root);
      expect(await store.partialManifest(artifact.digest)).toEqual(manifest);
      const second = await store.openPartial(artifact, manifest);
      expect([0, 2, 3, 5].map((i) => second.have.has(i))).toEqual([true, true, true, false]);
      await second.close();
      const dir = join(root, "artifacts", "partial", artifact.digest.slice(7));
      await writeFile(join(dir, "have.bin"), new Uint8Array(6).fill(0xff));
      const third = await store.openPartial(artifact, manifest);
      expect(third.have.count).toBe(17);
      await third.close();
      await rm(join(dir, "have.bin"));
      const fourth = await store.openPartial(artifact, manifest);
      expect(fourth.have.count).toBe(14);
      await fourth.close();
    }));

  it("has all chunks of the last checkpoint after the process was killed", () =>
    withFolder(async (root) => {
      const child = await startTypeScript("integration/storage/partial-writer.ts", [root]);
      let output = "";
      for await (const part of child.stdout ?? []) {
        output += String(part);
        if (output.includes("saved 20")) child.kill("SIGKILL");
      }
      expect(output).toContain("saved 20");
      const partial = await (await openStore(root)).openPartial(artifact, manifest);
      for (let i = 0; i <= 20; i++) expect(partial.have.has(i)).toBe(true);
      for (let i = 0; i < 41; i++) {
        if (partial.have.has(i) && i % 3 !== 1) {
          const [chunk, ...others] = await partial.readChunks([i]);
          expect(Buffer.from(chunk!).equals(chunkBytes(i))).toBe(true);
          expect(others).toEqual([]);
        }
      }
      await partial.close();
    }));
});
