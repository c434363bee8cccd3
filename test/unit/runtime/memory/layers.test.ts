/** Memory layers on real files, against a guest's memory that is a buffer. */
import { randomFillSync } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { readManifest } from "../../../../src/system/bulk/file-manifest.ts";
import { writeFullMemory } from "../../../../src/runtime/memory/full-memory.ts";
import { writeLayer, writeLayerAfter } from "../../../../src/runtime/memory/layer-writer.ts";
import { DigestCache } from "../../../../src/runtime/memory/digest-cache.ts";
import { MemoryDigests } from "../../../../src/runtime/memory/memory-digests.ts";
import {
  decodeLayer,
  encodeLayer,
  layerFiles,
  memoryFiles,
  PAGE_BYTES,
  readSavedMemory,
  type PageRun,
  type SavedMemory,
} from "../../../../src/runtime/memory/saved-memory.ts";

const root = fs.mkdtempSync(join(tmpdir(), "tc-layers-"));
afterAll(() => fs.rmSync(root, { recursive: true }));
const newFolder = () => fs.mkdtempSync(join(root, "saved-"));
const run = (page: number, count: number): PageRun => ({ page, count });

class Guest {
  readonly memory: Buffer;
  /** Paths that went to the thread for large files. */
  readonly hashed: string[] = [];
  now = 0;
  digests = this.newDigests();
  dir = newFolder();
  #written = new Set<number>();

  constructor(pages: number) {
    this.memory = Buffer.alloc(pages * PAGE_BYTES);
    randomFillSync(this.pages(run(0, 16)));
    fs.writeFileSync(join(this.dir, "memory"), this.pages(run(0, 16)));
    fs.truncateSync(join(this.dir, "memory"), this.memory.length);
  }

  /** As after a restart of the daemon. */
  newDigests(): MemoryDigests {
    const read: typeof readManifest = (path) => (this.hashed.push(path), readManifest(path));
    return new MemoryDigests(read, new DigestCache({ monotonic: () => this.now }));
  }

  pages = ({ page, count }: PageRun) =>
    this.memory.subarray(page * PAGE_BYTES, (page + count) * PAGE_BYTES);

  /** Makes pages private. `change` gives their new content. */
  write({ page, count }: PageRun, change: (pages: Buffer) => unknown = randomFillSync): this {
    change(this.pages(run(page, count)));
    for (let at = page; at < page + count; at++) this.#written.add(at);
    return this;
  }

  /** Saves the memory, and continues from the result. */
  async save(dropped = new Uint8Array()): Promise<Required<SavedMemory>> {
    const runs = [...this.#written].sort((a, b) => a - b).map((page) => run(page, 1));
    const read = (page: number, into: Buffer) => void this.memory.copy(into, 0, page * PAGE_BYTES);
    const [from, to] = [await readSavedMemory(this.dir), newFolder()];
    await writeLayer({ from, written: { runs, read }, dropped, to, digests: this.digests });
    fs.rmSync(this.dir, { recursive: true });
    this.dir = to;
    this.#written.clear();
    const saved = await readSavedMemory(to);
    expect(fs.readdirSync(to).sort()).toEqual(memoryFiles(saved).sort());
    return saved as Required<SavedMemory>;
  }

  async isSavedIn(saved: SavedMemory): Promise<boolean> {
    const path = join(root, "full");
    fs.rmSync(path, { force: true });
    await writeFullMemory(saved, path, this.digests);
    return fs.readFileSync(path).equals(this.memory);
  }
}

const packPages = ({ layer }: Required<SavedMemory>) => layer.packs.map(({ pages }) => pages);

function flipByte(path: string): void {
  fs.chmodSync(path, 0o640);
  const bytes = fs.readFileSync(path);
  bytes[100] = (bytes[100] ?? 0) ^ 1;
  fs.writeFileSync(path, bytes);
  // The clock of files may be too coarse to show a write this soon.
  fs.utimesSync(path, 1, 1);
}

describe("a memory layer", () => {
  test("gives the guest's memory after any writes and saves, in at most twice its pages", async () => {
    const write = fc.record({
      page: fc.nat(1_200),
      count: fc.oneof(fc.integer({ min: 1, max: 4 }), fc.integer({ min: 500, max: 800 })),
      change: fc.constantFrom<(pages: Buffer) => unknown>(
        randomFillSync,
        (pages) => pages.fill(0),
        () => undefined,
      ),
    });
    const lives = fc.array(fc.array(write, { maxLength: 4 }), { minLength: 2, maxLength: 6 });
    const property = fc.property(lives, async (all) => {
      const guest = new Guest(2_000);
      for (const writes of all) {
        for (const { change, ...pages } of writes) guest.write(pages, change);
        const saved = await guest.save();
        const live = saved.layer.runs.reduce((sum, { count }) => sum + count, 0);
        expect(packPages(saved).reduce((sum, pages) => sum + pages, 0)).toBeLessThanOrEqual(
          2 * live,
        );
      }
      expect(await guest.isSavedIn(await readSavedMemory(guest.dir))).toBe(true);
    });
    await fc.assert(property, { numRuns: 5 });
  });

  test("has only the pages that differ from the base, and links that", async () => {
    const guest = new Guest(64);
    const { ino } = fs.statSync(join(guest.dir, "memory"));
    const { digest } = await readManifest(join(guest.dir, "memory"));
    expect(packPages(await guest.write(run(0, 64), () => undefined).save())).toEqual([]);
    const saved = await guest
      .write(run(0, 64), () => undefined)
      .write(run(9, 2))
      .write(run(40, 1))
      .save();
    expect(saved.layer).toMatchObject({ fullDigest: digest, runs: [run(9, 2), run(40, 1)] });
    expect(packPages(saved)).toEqual([3]);
    expect(fs.statSync(saved.fullPath).ino).toBe(ino);
    expect(await guest.isSavedIn(saved)).toBe(true);
  });

  test("links a large pack instead of writing it again, and does not grow in 100 saves", async () => {
    const guest = new Guest(1_024);
    const [large = ""] = (await guest.write(run(100, 600)).save()).packPaths;
    const { ino } = fs.statSync(large);
    for (let round = 0; round < 100; round++) {
      const saved = await guest.write(run(95, 10)).save();
      expect(packPages(saved).sort()).toEqual([10, 600]);
      expect(saved.packPaths.map((path) => fs.statSync(path).ino)).toContain(ino);
    }
    const saved = await guest.write(run(100, 400)).save();
    expect(packPages(saved)).toEqual([605]);
    expect(await guest.isSavedIn(saved)).toBe(true);
  });

  test("copies its base to another filesystem", async () => {
    const guest = new Guest(64);
    const from = await guest.write(run(3, 2)).save();
    const to = fs.mkdtempSync("/dev/shm/tc-layers-");
    onTestFinished(() => fs.rmSync(to, { recursive: true }));
    await writeLayerAfter({ from, earlier: from, to, digests: guest.digests });
    expect(await guest.isSavedIn(await readSavedMemory(to))).toBe(true);
  });

  test("forgets the pages that the balloon has dropped, unless they were written again", async () => {
    const guest = new Guest(1_024);
    await guest.write(run(100, 600)).save();
    const saved = await guest.write(run(200, 1)).save(new Uint8Array(1_024).fill(1, 101, 700));
    expect(saved.layer.runs).toMatchObject([run(100, 1), run(200, 1)]);
    expect(packPages(saved)).toEqual([2]);
  });

  test("can follow an earlier layer of its guest, and then adds only what has changed", async () => {
    const [guest, earlierDir, to] = [new Guest(256), newFolder(), newFolder()];
    const first = await guest.write(run(10, 100)).save();
    for (const name of memoryFiles(first))
      fs.linkSync(join(guest.dir, name), join(earlierDir, name));
    const from = await guest.write(run(105, 7)).save();
    const earlier = await readSavedMemory(earlierDir);
    const layer = await writeLayerAfter({ from, earlier, to, digests: guest.digests });
    const added = layer.packs.filter(({ digest }) => digest !== first.layer.packs[0]?.digest);
    expect(added).toMatchObject([{ pages: 7 }]);
    expect(fs.readdirSync(to).sort()).toEqual(["memory.base", ...layerFiles(layer)].sort());
    expect(await guest.isSavedIn(await readSavedMemory(to))).toBe(true);
    const foreign = { from, earlier: await new Guest(256).save(), to, digests: guest.digests };
    await expect(writeLayerAfter(foreign)).rejects.toThrow("different bases");
  });
});

describe("saved memory is refused", () => {
  test("with a changed or short pack, or a changed index", async () => {
    const guest = new Guest(64);
    const saved = await guest.write(run(3, 2)).save();
    const [pack = ""] = saved.packPaths;
    flipByte(pack);
    await expect(guest.digests.verify(saved)).rejects.toThrow("does not match its digest");
    await expect(guest.isSavedIn(saved)).rejects.toThrow("damaged");
    flipByte(pack);
    await guest.digests.verify(saved);
    fs.truncateSync(pack, PAGE_BYTES);
    await expect(guest.digests.verify(saved)).rejects.toThrow("does not match its digest");
    flipByte(join(guest.dir, "memory.layer"));
    await expect(readSavedMemory(guest.dir)).rejects.toThrow("does not match its checksum");
  });

  test("with runs that overlap, or leave the memory or their pack", async () => {
    const { layer } = await new Guest(64).write(run(3, 2)).save();
    const good = { page: 3, count: 2, pack: 0, packPage: 0 };
    const changes = [{ page: 63 }, { count: 0 }, { pack: 1 }, { packPage: 1 }];
    for (const runs of [[good, good], ...changes.map((change) => [{ ...good, ...change }])]) {
      expect(() => decodeLayer(encodeLayer({ ...layer, runs }))).toThrow("damaged");
    }
  });

  test("with another base, which is read only when its stamp has changed", async () => {
    const guest = new Guest(5_000);
    const saved = await guest.write(run(3, 2)).save();
    guest.hashed.length = 0;
    await guest.newDigests().verify(saved);
    expect(guest.hashed).toEqual([]);
    // As after a copy of the data folder.
    fs.utimesSync(saved.fullPath, 2, 2);
    await guest.digests.verify(saved);
    await guest.digests.verify(saved);
    expect(guest.hashed).toEqual([saved.fullPath]);
    flipByte(saved.fullPath);
    await expect(guest.digests.verify(saved)).rejects.toThrow("but its layer needs");
    await expect(guest.save()).rejects.toThrow("but its layer needs");
  });

  test("with a large pack that has changed without a trace, after ten minutes", async () => {
    const guest = new Guest(4_200);
    const saved = await guest.write(run(0, 4_100)).save();
    const [pack = ""] = saved.packPaths;
    fs.utimesSync(pack, 1, 1);
    await guest.digests.verify(saved);
    flipByte(pack);
    await guest.digests.verify(saved);
    guest.now += 600_000;
    await expect(guest.digests.verify(saved)).rejects.toThrow("does not match its digest");
  });
});
