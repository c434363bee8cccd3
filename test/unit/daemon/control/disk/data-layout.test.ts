import { beforeEach, expect, it } from "vitest";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { noPins } from "../../../../../src/daemon/control/disk/pins.ts";
import {
  createDataLayout,
  type DataLayout,
} from "../../../../../src/daemon/control/disk/data-layout.ts";
import { createFacts, createRecords } from "../../../../../src/daemon/control/records/records.ts";
import type { ArtifactStore } from "../../../../../src/domain/index.ts";
import type { OpenedCatalog } from "../../../../../src/storage/index.ts";
import { loneRegisters, openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { replicaEntry, templateEntry, withFolder } from "../../../../support/storage.ts";
import { makeUnreadable } from "../../../../support/file-damage.ts";

let catalog: OpenedCatalog;
let layout: DataLayout;
const working = new Set<string>();

const openLayout = (dataDir: string) =>
  createDataLayout({
    catalog,
    records: createRecords(catalog, loneRegisters(catalog) as never),
    facts: createFacts(catalog, realClock, "a"),
    store: { inventory: () => [] } as unknown as ArtifactStore,
    dataDir,
    pins: noPins,
    isWorking: (id) => working.has(id),
  });

beforeEach(async () => {
  working.clear();
  catalog = await openMemoryCatalog();
  layout = openLayout("/nowhere");
});

const row = (key: string, folder: string) =>
  catalog.table("driver-snapshot").put(key, { dir: `/data/templates/${folder}` });
async function isKnown(name: string): Promise<boolean> {
  await layout.prepare();
  const entry = layout.layout.find(({ folder }) => folder === "templates");
  if (entry === undefined) throw new Error("templates are not looked at");
  return entry.isKnown(name);
}

it("knows the folders of the current generation and of those that sandboxes run on", async () => {
  await catalog.merge([templateEntry("tpl-1", 1), replicaEntry("tpl-1", "a", 1)]);
  await row("tpl-1", "tpl-1.g2");
  await row("tpl-1@1", "tpl-1.g1");
  expect(await isKnown("tpl-1.g2")).toBe(true);
  expect(await isKnown("tpl-1.g1")).toBe(true);
});

it("knows a folder that is being made, but not the remains of a crash", async () => {
  await catalog.merge([templateEntry("tpl-1", 1), replicaEntry("tpl-1", "a", 1)]);
  await row("tpl-1", "tpl-1.g2");
  for (const left of ["tpl-1.g3", "tpl-1.g3.new"]) {
    expect(await isKnown(left)).toBe(false);
    working.add("tpl-1");
    expect(await isKnown(left)).toBe(true);
    working.clear();
  }
});

it("knows the folder of a sandbox's snapshot, which has no generation", async () => {
  await row("snap-1", "snap-1");
  expect(await isKnown("snap-1")).toBe(true);
  expect(await isKnown("snap-2")).toBe(false);
  await catalog.merge([templateEntry("snap-2", 1)]);
  expect(await isKnown("snap-2")).toBe(true);
});

it("does not know the scratch files of ended jobs, and leaves other work alone", () => {
  const knows = (folder: string, name: string) =>
    layout.layout.find((entry) => entry.folder === folder)?.isKnown(name);
  for (const name of ["job-1", "commit-1", ".trial-1"]) expect(knows("work", name)).toBe(false);
  expect(knows("work/artifacts", "rfs-1.ext4")).toBe(false);
  expect(knows("work", "artifacts")).toBe(true);
  expect(knows("work/artifacts", "import-1.rootfs")).toBe(true);
});

it.each(["artifacts/sha256", "artifacts/sha256/ab"])("keeps bytes if %s was unreadable", (path) =>
  withFolder(async (dataDir) => {
    await mkdir(join(dataDir, path), { recursive: true });
    await makeUnreadable(join(dataDir, path));
    const own = openLayout(dataDir);
    await own.prepare();
    const entry = own.layout.find(({ folder }) => folder === "artifacts/sha256");
    expect(entry?.whyKept?.("ab")).toBe("the record beside it cannot be read");
  }),
);
