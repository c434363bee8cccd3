/** Artifacts on a disk that cannot be read for a while stay unchanged. */
import { execFileSync } from "node:child_process";
import { mkdir, readdir, rename, rm, stat, symlink, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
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

type WhyKept = (digest: string) => Promise<string | undefined>;

async function open(root: string, whyKept?: WhyKept) {
  const log = recordedLog();
  const store = await openArtifactStore({
    dir: join(root, "artifacts"),
    workDir: join(root, "work"),
    log,
    readManifest,
    ...(whyKept === undefined ? {} : { whyKept }),
  });
  const publish = async (id: string, bytes = imageBytes(1, 3)) => {
    const manifest = createManifest(bytes);
    await writeSparse(store.scratchPath(id), bytes);
    const { digest } = await store.publish(
      store.scratchPath(id),
      manifest,
      createSidecar(id, manifest),
    );
    return { digest, dir: join(root, "artifacts/sha256", digest.slice(7)) };
  };
  return { store, log, publish };
}

/** Ways to make files unreadable for a while, and back. */
type Fault = (path: string) => Promise<() => Promise<void>>;

const hidden =
  (put: (path: string) => Promise<unknown>): Fault =>
  async (path) => {
    await rename(path, `${path}.away`);
    await put(path);
    return async () => {
      await rm(path, { recursive: true, force: true });
      await rename(`${path}.away`, path);
    };
  };
const looping = hidden((path) => symlink(path, path));
const folder = hidden((path) => mkdir(path));
const gone = hidden(() => Promise.resolve());
const coveredByMount: Fault = async (path) => {
  execFileSync("mount", ["-t", "tmpfs", "tmpfs", path]);
  return async () => void execFileSync("umount", [path]);
};

describe("artifacts that cannot be read now", () => {
  it.each<[string, string, Fault]>([
    ["the file is refused (ELOOP)", "rootfs.ext4", looping],
    ["the file is away", "rootfs.ext4", gone],
    ["a folder is in the place of the file", "rootfs.ext4", folder],
    ["the manifest is refused", "chunks.bin", looping],
    ["the sidecar is refused (EISDIR)", "rfs-1.json", folder],
    ["another file system covers them", "", coveredByMount],
  ])("stay where they are and are used again later: %s", (_, name, fault) =>
    withFolder(async (root) => {
      const { digest, dir } = await (await open(root)).publish("rfs-1");
      const { ino } = await stat(join(dir, "rootfs.ext4"));
      const end = await fault(join(dir, name));
      let repaired: Promise<void> | undefined;
      const repair = () => (repaired ??= end());
      try {
        const { store, log } = await open(root);
        expect(store.find("rfs-1")).toBeUndefined();
        expect(store.inventory()).toEqual([]);
        expect(store.unusable()).toMatchObject([{ digest }]);
        const reported = () =>
          log.lines.filter(({ message }) => message.includes("cannot be used now"));
        expect(reported()).toHaveLength(1);
        await store.recheck();
        expect(store.unusable()).toHaveLength(1);
        expect(reported()).toHaveLength(1);
        await repair();
        await store.recheck();
        expect(store.unusable()).toEqual([]);
        expect(store.find("rfs-1")?.digest).toBe(digest);
        await store.verify(digest);
      } finally {
        await repair();
      }
      expect((await stat(join(dir, "rootfs.ext4"))).ino).toBe(ino);
      expect(await readdir(join(root, "artifacts/damaged"))).toEqual([]);
    }),
  );

  it("are replaced when they are built or fetched again", () =>
    withFolder(async (root) => {
      const { dir } = await (await open(root)).publish("rfs-1");
      await rm(join(dir, "rootfs.ext4"));
      const { store, publish } = await open(root);
      const { digest } = await publish("rfs-1");
      expect(store.unusable()).toEqual([]);
      await store.verify(digest);
    }));

  it("get their lost manifest back, unless their bytes differ", () =>
    withFolder(async (root) => {
      const first = await open(root);
      const right = await first.publish("rfs-1");
      const wrong = await first.publish("rfs-2", imageBytes(2, 3));
      for (const { dir } of [right, wrong]) await rm(join(dir, "chunks.bin"));
      await writeSparse(join(wrong.dir, "rootfs.ext4"), imageBytes(3, 3));
      const { store } = await open(root);
      expect(store.unusable()).toHaveLength(2);
      await store.recheck();
      expect(store.unusable()).toMatchObject([
        {
          digest: wrong.digest,
          reason: expect.stringContaining("the digest of rootfs.ext4 is sha256:"),
        },
      ]);
      await store.verify(right.digest);
    }));
});

describe("artifacts whose size matches no record", () => {
  it("are quarantined next to earlier ones", () =>
    withFolder(async (root) => {
      for (let life = 0; life < 2; life++) {
        const { dir } = await (await open(root)).publish("rfs-1");
        await truncate(join(dir, "rootfs.ext4"), 5 + life);
        expect((await open(root)).store.unusable()).toEqual([]);
      }
      const quarantined = join(root, "artifacts/damaged");
      const sizes = (await readdir(quarantined)).map(async (name) => {
        return (await stat(join(quarantined, name, "rootfs.ext4"))).size;
      });
      expect((await Promise.all(sizes)).sort()).toEqual([5, 6]);
    }));

  it("stay if one of the records matches", () =>
    withFolder(async (root) => {
      const { publish } = await open(root);
      const { dir } = await publish("rfs-1");
      const other = createSidecar("rfs-2", { ...createManifest(imageBytes(1, 3)), sizeBytes: 5 });
      await writeFile(join(dir, "rfs-2.json"), `1:${JSON.stringify(other)}`);
      const { store } = await open(root);
      expect(store.inventory().map(({ artifact }) => artifact.artifact_id)).toEqual(["rfs-1"]);
    }));
});

describe("the record file of an artifact", () => {
  it("is restored after an older release has quarantined it, if it can be read", () =>
    withFolder(async (root) => {
      const { dir } = await (await open(root)).publish("rfs-1");
      await rename(join(dir, "rfs-1.json"), join(dir, "rfs-1.json.bad"));
      expect((await open(root)).store.find("rfs-1")).toBeDefined();
      expect((await open(root)).store.find("rfs-1")).toBeDefined();
    }));

  it("is deleted with the bytes, and both stay while a snapshot depends on them", () =>
    withFolder(async (root) => {
      let reason: string | undefined = "snap-1 lies on it";
      const { store, publish } = await open(root, async () => reason);
      const { digest } = await publish("rfs-1");
      await store.remove("rfs-1");
      expect(store.find("rfs-1")?.digest).toBe(digest);
      reason = undefined;
      await store.remove("rfs-1");
      expect(store.findDigest(digest)).toBeUndefined();
    }));
});
