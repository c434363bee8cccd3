/** Images move into packs, and packs are collected, with a kill or a full disk at each step. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import {
  listStoredChunks,
  numberedChunks,
  openPackingStore,
  publishPacked,
  publishWhole,
  readArtifact,
  type PackingStore,
} from "../../support/packs.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { withFolder } from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";
import { startTypeScript } from "../../support/ts-process.ts";

const IMAGE = numberedChunks([1, 2, 0, 3, 4]);

/** The image shares two chunks of a pack that the collector later has to rewrite. */
async function prepare(root: string): Promise<string> {
  const store = await openPackingStore(root);
  await publishPacked(store, "other", numberedChunks([1, 2, 10, 11]));
  return (await publishWhole(store, "image", IMAGE)).digest;
}

async function change(store: PackingStore, digest: string): Promise<void> {
  await store.packed.pack(digest, {});
  await store.packed.dropFile(digest);
  await store.remove("other");
  await store.packed.collect({ isThorough: true });
}

/** The image is intact as it was left, and the same steps then lead to the end. */
async function expectRecovery(root: string, digest: string): Promise<void> {
  const store = await openPackingStore(root);
  expect((await readArtifact(store, "image")).equals(IMAGE)).toBe(true);
  await change(store, digest);
  await store.verify(digest);
  expect(existsSync(store.find("image")!.path)).toBe(false);
  expect(listStoredChunks(store.packed.dir, "packs")).toHaveLength(4);
}

it(
  "keeps the image through a kill before each step",
  async () => {
    let step = 0;
    for (let code: unknown = null; code === null; step++) {
      await withFolder(async (root) => {
        const digest = await prepare(root);
        const args = [root, String(step)];
        const child = await startTypeScript("integration/storage/pack-changer.ts", args);
        let errors = "";
        child.stderr?.on("data", (data: Buffer) => (errors += data.toString()));
        [code] = (await once(child, "close")) as [number | null];
        expect(code ?? 0, errors).toBe(0);
        await expectRecovery(root, digest);
      });
    }
    expect(step).toBeGreaterThan(25);
  },
  scaled(500_000),
);

it.each(["packs", "collects"])("keeps the image on a disk that fills while it %s", async (what) => {
  let failures = 0;
  for (let freeBytes = 0, isDone = false; !isDone; freeBytes += 4_096) {
    await withFolder(async (root) => {
      execFileSync("mount", ["-t", "tmpfs", "-o", "size=2m", "tmpfs", root]);
      try {
        const digest = await prepare(root);
        const store = await openPackingStore(root);
        if (what === "collects") {
          await store.packed.pack(digest, {});
          await store.packed.dropFile(digest);
          await store.remove("other");
        }
        const { bavail, bsize } = statfsSync(root);
        writeFileSync(join(root, "filler"), Buffer.alloc(bavail * bsize - freeBytes, 1));
        await change(store, digest).then(
          () => (isDone = true),
          (error: unknown) => {
            expect(error).toMatchObject({ code: "ENOSPC" });
            failures++;
          },
        );
        expect((await readArtifact(store, "image")).equals(IMAGE)).toBe(true);
        rmSync(join(root, "filler"));
        await expectRecovery(root, digest);
      } finally {
        // The stores keep their index open.
        execFileSync("umount", ["--lazy", root]);
      }
    });
  }
  expect(failures).toBeGreaterThan(30);
});

it("removes unused packs on a full btrfs, where a change of the index needs space", async () => {
  const disk = await SmallDisk.make(128 * 1024 ** 2, "btrfs");
  onTestFinished(() => disk.remove());
  const store = await openPackingStore(disk.path);
  await publishPacked(store, "image", IMAGE);
  await publishPacked(store, "other", numberedChunks(Array.from({ length: 64 }, (_, n) => 10 + n)));
  await store.remove("other");
  // Each commit of the file system frees a little.
  for (let round = 0; round < 3; round++) {
    disk.sync();
    await disk.fill();
  }
  expect(await store.packed.collect({})).toBeGreaterThan(0);
  expect(listStoredChunks(store.packed.dir, "packs")).toHaveLength(4);
  expect((await readArtifact(store, "image")).equals(IMAGE)).toBe(true);
});
