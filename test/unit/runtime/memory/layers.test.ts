/** Memory layers on real files, against a guest's memory that is a buffer. */
import { randomFillSync } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { readManifest } from "../../../../src/system/bulk/file-manifest.ts";
import { writeFullMemory } from "../../../../src/runtime/memory/full-memory.ts";
import { writeLayer } from "../../../../src/runtime/memory/layer-writer.ts";
import { DigestCache } from "../../../../src/runtime/memory/digest-cache.ts";
import { MemoryDigests } from "../../../../src/runtime/memory/memory-digests.ts";
import { PreviousSave } from "../../../../src/runtime/memory/previous-save.ts";
import {
  MAX_PACKS,
  decodeLayer,
  encodeLayer,
  listMemoryContent,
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

interface SaveOptions {
  readonly to?: string;
  readonly dropped?: Uint8Array;
  readonly keepsPacks?: boolean;
  readonly isOfTemplate?: boolean;
}

class Guest {
  readonly memory: Buffer;
  /** Paths that went to the thread for large files. */
  readonly hashed: string[] = [];
  now = 0;
  digests = this.newDigests();
  dir = newFolder();
  /** The folders of the snapshots that were taken while the guest ran on. */
  readonly snapshots: string[] = [];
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

  /** Stands for the content store, which has a file as long as a folder links it. */
  async #findStored(digest: string) {
    const vmDirs = [join(this.dir, "previous-save")];
    for (const dir of [...this.snapshots, ...vmDirs].filter((dir) => fs.existsSync(dir))) {
      const files = listMemoryContent(await readSavedMemory(dir));
      const found = files.find((file) => file.digest === digest && fs.existsSync(file.path));
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /** Saves the memory as `freeze` does, and runs on. */
  async snapshot({ to = newFolder(), keepsPacks = false, ...options }: SaveOptions = {}) {
    const runs = [...this.#written].sort((a, b) => a - b).map((page) => run(page, 1));
    const read = (page: number, into: Buffer) => void this.memory.copy(into, 0, page * PAGE_BYTES);
    const { digests } = this;
    const from = await readSavedMemory(this.dir);
    const content = { find: (digest: string) => this.#findStored(digest), noteRelease() {} };
    const previousSave = new PreviousSave(this.dir, { content, digests });
    const previous = await previousSave.borrow(from);
    const layer = await writeLayer({
      from,
      previous,
      written: { runs, read },
      to,
      digests,
      ...options,
    });
    await previousSave.replace(to, layer, keepsPacks);
    await previousSave.release();
    this.snapshots.push(to);
    const saved = await readSavedMemory(to);
    expect(fs.readdirSync(to).sort()).toEqual(memoryFiles(saved).sort());
    return { ...(saved as Required<SavedMemory>), dir: to };
  }

  /** Saves the memory, and continues from the result. */
  async save(options: SaveOptions = {}): Promise<Required<SavedMemory>> {
    const saved = await this.snapshot(options);
    fs.rmSync(this.dir, { recursive: true });
    this.dir = this.snapshots.pop() ?? "";
    this.#written.clear();
    return saved;
  }

  /** Counts the pages in the files of all snapshots, and each file once. */
  countStoredPages(): number {
    const sizes = new Map<number, number>();
    for (const dir of this.snapshots.filter((dir) => fs.existsSync(dir)))
      for (const name of fs.readdirSync(dir).filter((name) => name.startsWith("memory.pack-"))) {
        const { ino, size } = fs.statSync(join(dir, name));
        sizes.set(ino, size / PAGE_BYTES);
      }
    return [...sizes.values()].reduce((sum, pages) => sum + pages, 0);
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
    const step = fc.record({
      writes: fc.array(write, { maxLength: 4 }),
      ending: fc.constantFrom("pause", "snapshot", "snapshot", "deleted snapshot"),
    });
    const lives = fc.array(step, { minLength: 2, maxLength: 12, size: "max" });
    const property = fc.property(lives, async (all) => {
      const guest = new Guest(2_000);
      for (const { writes, ending } of all) {
        for (const { change, ...pages } of writes) guest.write(pages, change);
        const saved = await (ending === "pause" ? guest.save() : guest.snapshot());
        const live = saved.layer.runs.reduce((sum, { count }) => sum + count, 0);
        expect(packPages(saved).reduce((sum, pages) => sum + pages, 0)).toBeLessThanOrEqual(
          2 * live,
        );
        expect(await guest.isSavedIn(saved)).toBe(true);
        if (ending === "deleted snapshot")
          fs.rmSync(guest.snapshots.pop() ?? "", { recursive: true });
      }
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
    expect(packPages(saved).sort()).toEqual([205, 400]);
    expect(await guest.isSavedIn(saved)).toBe(true);
  });

  test("copies its base to another filesystem", async () => {
    const guest = new Guest(64);
    await guest.write(run(3, 2)).save();
    const to = fs.mkdtempSync("/dev/shm/tc-layers-");
    onTestFinished(() => fs.rmSync(to, { recursive: true }));
    expect(await guest.isSavedIn(await guest.snapshot({ to }))).toBe(true);
  });

  test("forgets the pages that the balloon has dropped, unless they were written again", async () => {
    const guest = new Guest(1_024);
    await guest.write(run(100, 600)).save();
    const saved = await guest
      .write(run(200, 1))
      .save({ dropped: new Uint8Array(1_024).fill(1, 101, 700) });
    expect(saved.layer.runs).toMatchObject([run(100, 1), run(200, 1)]);
    expect(packPages(saved)).toEqual([1, 1]);
  });

  test("links the pack of its template, however little of it is still in use", async () => {
    const guest = new Guest(1_024);
    const template = await guest.write(run(100, 600)).save({ isOfTemplate: true });
    const saved = await guest.write(run(100, 500)).save();
    expect(saved.layer.packs).toMatchObject([template.layer.packs[0], { pages: 500 }]);
    expect(saved.layer.packs.map((pack) => pack.isOfTemplate)).toEqual([true, undefined]);
    expect(await guest.isSavedIn(saved)).toBe(true);
  });
});

describe("a further save of a running guest", () => {
  test("writes only the pages that have changed since the previous save", async () => {
    const guest = new Guest(1_024);
    await guest.write(run(10, 600)).snapshot();
    const saved = await guest.write(run(605, 7)).snapshot();
    expect([packPages(saved), guest.countStoredPages()]).toEqual([[600, 7], 607]);
    expect(await guest.isSavedIn(saved)).toBe(true);
  });

  test("stores each page only a few times in 100 saves", async () => {
    const [steps, pages] = [100, 70];
    const guest = new Guest(100 + steps * pages);
    for (let step = 0; step < steps; step++) {
      const saved = await guest.write(run(100 + step * pages, pages)).snapshot();
      expect(saved.layer.packs.length).toBeLessThanOrEqual(MAX_PACKS);
    }
    expect(guest.countStoredPages()).toBeLessThan(3.5 * steps * pages);
    expect(await guest.isSavedIn(await guest.snapshot())).toBe(true);
  });

  test("copies the rest of a mostly replaced pack once, although the guest has not written it", async () => {
    const guest = new Guest(1_024);
    await guest.write(run(100, 600)).save();
    await guest.write(run(100, 400)).snapshot();
    await guest.snapshot();
    expect(guest.countStoredPages()).toBe(600);
  });

  test("keeps no page of a deleted snapshot, and does without it", async () => {
    const guest = new Guest(1_024);
    const { dir, packPaths } = await guest.write(run(10, 600)).snapshot();
    expect(fs.statSync(packPaths[0] ?? "").nlink).toBe(1);
    fs.rmSync(dir, { recursive: true });
    expect(await guest.isSavedIn(await guest.write(run(0, 1)).snapshot())).toBe(true);
  });

  test("shares the pages of a checkpoint whose folder is gone", async () => {
    const guest = new Guest(1_024);
    const { dir } = await guest.write(run(10, 600)).snapshot({ keepsPacks: true });
    fs.rmSync(dir, { recursive: true });
    expect(packPages(await guest.write(run(700, 3)).snapshot())).toEqual([600, 3]);
  });

  test("links no damaged pack, and ignores a damaged index", async () => {
    const guest = new Guest(1_024);
    const first = await guest.write(run(10, 600)).snapshot();
    flipByte(first.packPaths[0] ?? "");
    expect(await guest.isSavedIn(await guest.snapshot())).toBe(true);
    flipByte(join(guest.dir, "previous-save/memory.layer"));
    expect(await guest.isSavedIn(await guest.snapshot())).toBe(true);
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
