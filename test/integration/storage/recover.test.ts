/** The catalog and the record files next to artifacts restore each other. */
import { readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, vi } from "vitest";
import { createArtifacts } from "../../../src/daemon/control/artifacts/artifacts.ts";
import { publishWith } from "../../../src/daemon/control/artifacts/publish-file.ts";
import { createFacts, createRecords } from "../../../src/daemon/control/records/records.ts";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { realRandom } from "../../../src/system/random.ts";
import { KeyedLock } from "../../../src/domain/index.ts";
import { openArtifactStore } from "../../../src/storage/index.ts";
import { loneRegisters, openMemoryCatalog } from "../../support/snapshot-node.ts";
import {
  imageBytes,
  createManifest,
  realClock,
  recordedLog,
  createSidecar,
  withFolder,
  writeSparse,
} from "../../support/storage.ts";

async function setUp(root: string) {
  const catalog = await openMemoryCatalog();
  const records = createRecords(catalog, loneRegisters(catalog) as never);
  const facts = createFacts(catalog, realClock, "a");
  const state = { keptBy: undefined as string | undefined };
  const files = new KeyedLock();
  const open = async () => {
    const log = recordedLog();
    const store = await openArtifactStore({
      dir: join(root, "artifacts"),
      workDir: join(root, "work"),
      log,
      readManifest,
      whyKept: async () => state.keptBy,
    });
    const deps = {
      catalog,
      records,
      facts,
      store,
      files,
      clock: realClock,
      log,
      isBuilding: () => false,
    };
    return { store, log, recover: () => createArtifacts(deps as never).recover() };
  };
  const { store, recover } = await open();
  const manifest = createManifest(imageBytes(1, 3));
  await writeSparse(store.scratchPath("build"), imageBytes(1, 3));
  const { digest } = await store.publish(
    store.scratchPath("build"),
    manifest,
    createSidecar("rfs-1", manifest),
  );
  await recover();
  const dir = join(root, "artifacts/sha256", digest.slice(7));
  return { open, dir, digest, facts, records, state, files };
}

it("a damaged record file is written again from the catalog", () =>
  withFolder(async (root) => {
    const { open, dir, facts } = await setUp(root);
    const path = join(dir, "rfs-1.json");
    const text = await readFile(path, "utf8");
    for (const damage of [() => writeFile(path, "1:{torn"), () => rm(path)]) {
      await damage();
      const { store, recover } = await open();
      expect(store.find("rfs-1")).toBeUndefined();
      await recover();
      expect(store.find("rfs-1")).toBeDefined();
      expect(await readFile(path, "utf8")).toBe(text);
      expect(await readdir(dir)).not.toContain("rfs-1.json.bad");
      expect(facts.get("holding", "rfs-1")?.complete).toBe(true);
    }
  }));

it("artifacts that cannot be read now count as held, deleted ones do not", () =>
  withFolder(async (root) => {
    const { open, dir, facts } = await setUp(root);
    await rename(join(dir, "rootfs.ext4"), join(root, "away"));
    const { store, recover } = await open();
    await recover();
    expect(facts.get("holding", "rfs-1")?.complete).toBe(true);
    await rename(join(root, "away"), join(dir, "rootfs.ext4"));
    await recover();
    expect(store.find("rfs-1")).toBeDefined();
    await rm(dir, { recursive: true });
    await (await open()).recover();
    expect(facts.get("holding", "rfs-1")).toBeUndefined();
  }));

it("files of a deleted artifact are removed when no snapshot depends on them", () =>
  withFolder(async (root) => {
    const { open, records, state } = await setUp(root);
    await records.update("artifact", "rfs-1", () => null);
    state.keptBy = "snap-1 lies on it";
    const { store, recover } = await open();
    await recover();
    expect(store.find("rfs-1")).toBeDefined();
    state.keptBy = undefined;
    await recover();
    expect(store.find("rfs-1")).toBeUndefined();
  }));

it("an artifact that another node failed to build is READY if its bytes are here", () =>
  withFolder(async (root) => {
    const { open, records } = await setUp(root);
    await records.update("artifact", "rfs-1", (current) =>
      current === undefined ? undefined : { ...current, status: "FAILED", digest: "" },
    );
    await (await open()).recover();
    expect(records.get("artifact", "rfs-1")).toMatchObject({ status: "READY", last_error: "" });
  }));

it("an artifact that is being removed is not restored from bytes that another artifact shares", () =>
  withFolder(async (root) => {
    const { open, digest, files } = await setUp(root);
    const { store, recover } = await open();
    await store.addSidecar(digest, createSidecar("rfs-2", createManifest(imageBytes(1, 3))));
    await files.run("rfs-1", () => store.remove("rfs-1").then(recover));
    expect(store.find("rfs-1")).toBeUndefined();
  }));

it("an artifact that is being published again is not removed because of its earlier deletion", () =>
  withFolder(async (root) => {
    const { open, digest, facts, records, files } = await setUp(root);
    const { store, recover } = await open();
    await records.update("artifact", "rfs-1", () => null);
    const provenances = { sign: async () => undefined };
    const deps = { records, facts, files, provenances, clock: realClock, random: realRandom };
    const file = { digest, manifest: await store.manifest(digest) };
    const about = { artifact_id: "rfs-1", build_key: "key" };
    await publishWith(deps as never, file, { about }, (sidecar) =>
      store.addSidecar(digest, sidecar).then(recover),
    );
    expect(records.get("artifact", "rfs-1")?.status).toBe("READY");
    expect(store.find("rfs-1")).toBeDefined();
  }));

it("a copy that is known to be damaged is not offered again until it is whole", () =>
  withFolder(async (root) => {
    const { open, dir, digest, facts } = await setUp(root);
    const { store, recover } = await open();
    await writeFile(join(dir, "rootfs.ext4"), imageBytes(2, 3));
    await expect(store.verify(digest)).rejects.toMatchObject({ code: "artifact_corrupt" });
    await facts.put("holding", "rfs-1", undefined);
    await recover();
    expect(facts.get("holding", "rfs-1")).toBeUndefined();
    await writeFile(join(dir, "rootfs.ext4"), imageBytes(1, 3));
    await store.verify(digest);
    await recover();
    expect(facts.get("holding", "rfs-1")?.complete).toBe(true);
  }));

it("files that the disk refuses to remove delay neither the other artifacts nor the daemon", () =>
  withFolder(async (root) => {
    const { open, digest, facts, records } = await setUp(root);
    const { store, log, recover } = await open();
    await store.addSidecar(digest, createSidecar("rfs-2", createManifest(imageBytes(1, 3))));
    await records.update("artifact", "rfs-1", () => null);
    vi.spyOn(store, "remove").mockRejectedValueOnce(new Error("EIO: i/o error"));
    await recover();
    expect(facts.get("holding", "rfs-2")?.complete).toBe(true);
    expect(JSON.stringify(log.lines)).toContain("EIO");
    await recover();
    expect(store.find("rfs-1")).toBeUndefined();
  }));
