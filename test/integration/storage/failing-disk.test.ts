/** Fails each call to the file system in turn, and expects the next attempt to finish the work. */
import { readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect, it, vi } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { openArtifactStore } from "../../../src/storage/index.ts";
import {
  imageBytes,
  createManifest,
  recordedLog,
  createSidecar,
  withFolder,
  writeSparse,
} from "../../support/storage.ts";

const disk = vi.hoisted(() => ({ callsLeft: Infinity }));

vi.mock("node:fs/promises", async (original) => {
  const real = await original<Record<string, (...args: unknown[]) => unknown>>();
  const failing =
    (name: string) =>
    async (path: unknown, ...rest: unknown[]) => {
      if (disk.callsLeft-- !== 0) return real[name]?.(path, ...rest);
      throw Object.assign(new Error(`EIO: i/o error, ${name} ${String(path)}`), { code: "EIO" });
    };
  const names = ["mkdir", "open", "rename", "rm", "stat", "unlink"];
  return { ...real, ...Object.fromEntries(names.map((name) => [name, failing(name)])) };
});

async function storeIn(root: string) {
  const dir = join(root, "artifacts");
  const options = { dir, workDir: join(root, "work"), log: recordedLog(), readManifest };
  const store = await openArtifactStore(options);
  const publish = async (id: string, seed: number) => {
    const bytes = imageBytes(seed, 0);
    const manifest = createManifest(bytes);
    await writeSparse(store.scratchPath(id), bytes);
    return store.publish(store.scratchPath(id), manifest, createSidecar(id, manifest));
  };
  const expectEmpty = async () => {
    expect(store.inventory()).toEqual([]);
    expect(store.unusable()).toEqual([]);
    expect(await readdir(join(dir, "sha256"))).toEqual([]);
  };
  return { store, publish, expectEmpty };
}

type Work = (tools: Awaited<ReturnType<typeof storeIn>>) => Promise<unknown>;

const CHANGES: Record<string, Work> = {
  "publishing new bytes": ({ publish }) => publish("rfs-new", 3),
  "publishing other bytes for an id": ({ publish }) => publish("rfs-only", 3),
  "removing one of two ids": ({ store }) => store.remove("rfs-twin"),
  "removing the last id": ({ store }) => store.remove("rfs-only"),
};

it.each(Object.entries(CHANGES))("%s can be repeated after any disk error", async (_, change) => {
  for (let calls = 0, hasFailed = true; hasFailed; calls++) {
    await withFolder(async (root) => {
      const tools = await storeIn(root);
      const { store, publish, expectEmpty } = tools;
      await publish("rfs-only", 1);
      const { digest } = await publish("rfs-1", 2);
      await store.addSidecar(digest, createSidecar("rfs-twin", createManifest(imageBytes(2, 0))));
      disk.callsLeft = calls;
      await change(tools).catch(() => undefined);
      hasFailed = disk.callsLeft < 0;
      disk.callsLeft = Infinity;
      expect(hasFailed || calls > 0).toBe(true);
      await change(tools);
      for (const { artifact } of store.inventory()) await store.verify(artifact.digest);
      for (const id of ["rfs-1", "rfs-twin", "rfs-only", "rfs-new"]) await store.remove(id);
      await expectEmpty();
    });
  }
});

it("an artifact whose folder was deleted by hand can still be removed", () =>
  withFolder(async (root) => {
    const { store, publish, expectEmpty } = await storeIn(root);
    await publish("rfs-1", 1);
    await rm(dirname((await publish("rfs-twin", 1)).path), { recursive: true });
    await store.remove("rfs-twin");
    await store.remove("rfs-1");
    await expectEmpty();
  }));
