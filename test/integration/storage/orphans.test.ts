import { mkdir, readdir, utimes, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, it } from "vitest";
import { createOrphans, type LayoutEntry } from "../../../src/daemon/control/disk/orphans.ts";
import { manualClock, recordedLog, withFolder } from "../../support/storage.ts";

const HOUR_MS = 3_600_000;

async function setUp(dataDir: string) {
  for (const folder of ["artifacts/partial/old", "artifacts/partial/open", "templates", "work"]) {
    await mkdir(join(dataDir, folder), { recursive: true });
  }
  await writeFile(join(dataDir, "artifacts/partial/old/rootfs.ext4"), Buffer.alloc(20_000, 1));
  await writeFile(join(dataDir, "templates/stray"), "x");
  // The age counts from the last change of the inode, which no user can set back.
  await utimes(join(dataDir, "templates/stray"), 1, 1);
  const clock = manualClock(Date.now());
  const known = new Set(["open"]);
  const isKnown = (name: string) => known.has(name);
  const layout: LayoutEntry[] = [
    { folder: "artifacts/partial", isKnown },
    { folder: "templates", isKnown },
    { folder: "snapshots", isKnown },
  ];
  const swept: string[] = [];
  const orphans = createOrphans({
    nodeId: "a",
    dataDir,
    workDir: join(dataDir, "work"),
    layout,
    graceMs: HOUR_MS,
    clock,
    log: recordedLog(),
    onSwept: (folder) => swept.push(folder),
  });
  return { clock, known, orphans, swept };
}

it("unknown files are reported, kept for a grace period, then removed", async () => {
  await withFolder(async (dataDir) => {
    const { clock, orphans, swept } = await setUp(dataDir);
    const found = await orphans.find();
    expect(found.map(({ folder, name }) => `${folder}/${name}`)).toEqual([
      "artifacts/partial/old",
      "templates/stray",
    ]);
    const [partial] = found;
    expect(partial?.bytes).toBeGreaterThanOrEqual(20_000);
    expect(Date.parse(partial?.due_at ?? "")).toBeGreaterThan(clock.time + HOUR_MS - 60_000);
    expect((await orphans.sweep()).every(({ removed }) => !removed)).toBe(true);
    expect(orphans.latest()).toHaveLength(2);

    clock.time += HOUR_MS + 1_000;
    expect((await orphans.sweep()).every(({ removed }) => removed)).toBe(true);
    expect(swept).toEqual(["artifacts/partial", "templates"]);
    expect(await readdir(join(dataDir, "artifacts/partial"))).toEqual(["open"]);
    expect(await readdir(join(dataDir, "templates"))).toEqual([]);
    expect(await readdir(join(dataDir, "work/swept"))).toEqual([]);
    expect(orphans.latest()).toEqual([]);
  });
});

it("files that are newer than the clock are reported, and stay", async () => {
  await withFolder(async (dataDir) => {
    const { clock, orphans } = await setUp(dataDir);
    clock.time -= 2 * HOUR_MS;
    expect(await orphans.sweep({ urgent: true })).toMatchObject([
      { name: "old", removed: false },
      { name: "stray", removed: false },
    ]);
  });
});

it("files that change or become known in the meantime stay", async () => {
  await withFolder(async (dataDir) => {
    const { clock, known, orphans } = await setUp(dataDir);
    await orphans.find();
    known.add("stray");
    clock.time = Date.now() + HOUR_MS;
    // The kernel's file times may lag by one of its ticks.
    await new Promise((resolve) => setTimeout(resolve, 50));
    await writeFile(join(dataDir, "artifacts/partial/old/have.bin"), "1");
    expect((await orphans.sweep()).map(({ name, removed }) => [name, removed])).toEqual([
      ["old", false],
    ]);
    expect(await readdir(join(dataDir, "templates"))).toEqual(["stray"]);
  });
});

it("the grace period is ten minutes if disk space is short", async () => {
  await withFolder(async (dataDir) => {
    const { clock, orphans } = await setUp(dataDir);
    clock.time += 5 * 60_000;
    expect((await orphans.sweep({ urgent: true })).filter(({ removed }) => removed)).toEqual([]);
    clock.time += 6 * 60_000;
    expect((await orphans.sweep({ urgent: true })).every(({ removed }) => removed)).toBe(true);
  });
});

it("files that may be the only copy are never removed by age, only by name", async () => {
  await withFolder(async (dataDir) => {
    for (const name of ["snap-1", "snap-2", "known"]) {
      await mkdir(join(dataDir, "templates", name), { recursive: true });
    }
    const clock = manualClock(Date.now() + 100_000 * HOUR_MS);
    let rejection: Error | undefined;
    const orphans = createOrphans({
      nodeId: "a",
      dataDir,
      workDir: join(dataDir, "work"),
      layout: [
        {
          folder: "templates",
          isKnown: (name) => name === "known",
          whyKept: () => "it may be nowhere else",
        },
      ],
      graceMs: HOUR_MS,
      clock,
      log: recordedLog(),
      assertRemovable() {
        if (rejection !== undefined) throw rejection;
      },
    });
    for (const urgent of [false, true]) {
      expect(await orphans.sweep({ urgent })).toMatchObject(
        ["snap-1", "snap-2"].map((name) => ({
          name,
          removed: false,
          kept: "it may be nowhere else",
          due_at: "9999-12-31T23:59:59.999Z",
        })),
      );
    }
    expect(await orphans.drop("templates/known")).toBeUndefined();
    expect(await orphans.drop("templates/snap-3")).toBeUndefined();
    rejection = new Error("the disk is away");
    expect(await orphans.drop("templates/snap-1")).toMatchObject({ error: "the disk is away" });
    rejection = undefined;
    expect(await orphans.drop("templates/snap-1")).toMatchObject({ removed: true });
    expect(await readdir(join(dataDir, "templates"))).toEqual(["known", "snap-2"]);
  });
});
