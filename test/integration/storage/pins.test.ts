/** Files without a record that must be kept, in real folders. */
import { mkdir, readdir, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createPins } from "../../../src/daemon/control/disk/pins.ts";
import { openPreexistingFiles } from "../../../src/daemon/control/disk/preexisting.ts";
import { pinnedFolders } from "../../../src/daemon/control/disk/pinned-folders.ts";
import { noMounts } from "../../../src/daemon/control/disk/mounts.ts";
import { createDataLayout } from "../../../src/daemon/control/disk/data-layout.ts";
import { createFacts, createRecords } from "../../../src/daemon/control/records/records.ts";
import { realFolders } from "../../../src/daemon/host/effects/folders.ts";
import type { QuarantinedRow } from "../../../src/domain/index.ts";
import type { OpenedCatalog } from "../../../src/storage/index.ts";
import { loneRegisters, openMemoryCatalog } from "../../support/snapshot-node.ts";
import {
  createManifest,
  recordedLog,
  createSidecar,
  templateEntry,
  withFolder,
} from "../../support/storage.ts";
import { makeUnreadable } from "../../support/file-damage.ts";

const HEX = "a".repeat(64);
const OTHER = "b".repeat(64);
const DIGEST = `sha256:${HEX}`;
const recordOn = (hex: string) =>
  JSON.stringify({ format: 1, rootfs_path: `/elsewhere/artifacts/sha256/${hex}/rootfs.ext4` });

interface Tools {
  readonly dataDir: string;
  readonly catalog: OpenedCatalog;
  readonly quarantined: QuarantinedRow[];
  readonly put: (path: string, text: string) => Promise<void>;
  readonly pins: ReturnType<typeof createPins>;
}

const withPins = (work: (tools: Tools) => Promise<void>, preexisting: readonly string[] = []) =>
  withFolder(async (dataDir) => {
    const catalog = await openMemoryCatalog();
    const quarantined: QuarantinedRow[] = [];
    const view = {
      get: catalog.get.bind(catalog),
      list: catalog.list.bind(catalog),
      index: catalog.index.bind(catalog),
      quarantinedRows: () => quarantined,
    } as unknown as OpenedCatalog;
    const put = async (path: string, text: string) => {
      await mkdir(join(dataDir, path, ".."), { recursive: true });
      await writeFile(join(dataDir, path), text);
    };
    const keeps = createPins({ catalog: view, dataDir, preexisting: new Set(preexisting) });
    await work({ dataDir, catalog, quarantined, put, pins: keeps });
  });

const quarantinedRow = (kind: string, id: string, text: string): QuarantinedRow => ({
  kind,
  id,
  text,
  reason: "torn",
  since: "",
  owner: "@cluster",
});

describe("an artifact's bytes stay without a record of it", () => {
  it.each(["snapshot.json", ".templatecenter.json", "vm.json"])("where %s names them", (name) =>
    withPins(async ({ put, pins: keeps }) => {
      // The path exists, but the content is truncated.
      await put(`templates/snap-1/${name}`, recordOn(HEX).slice(0, -2));
      expect(keeps.whyBytes(DIGEST)).toMatch(/were not read yet/);
      await keeps.refresh();
      expect(keeps.whyBytes(DIGEST)).toBe("templates/snap-1 uses it");
      expect(keeps.whyBytes(`sha256:${OTHER}`)).toBeUndefined();
    }),
  );

  it.each(["sandboxes/box", "sandboxes/box/vm.json"])("while %s cannot be read", (path) =>
    withPins(async ({ put, pins, dataDir }) => {
      await put("sandboxes/a-plain-file", "");
      await put("sandboxes/box/vm.json", recordOn(HEX));
      await makeUnreadable(join(dataDir, path));
      await pins.refresh();
      expect(pins.whyBytes(DIGEST)).toBe("sandboxes/box may use it: its record cannot be read");
    }),
  );

  it("if a snapshot does not name its root filesystem, and no record does", () =>
    withPins(async ({ put, pins: keeps, catalog }) => {
      await put("templates/snap-1/snapshot.json", "{");
      await put("templates/tpl-1.g1/snapshot.json", "{");
      await keeps.refresh();
      expect(keeps.whyBytes(DIGEST)).toBe("templates/snap-1 may use it: its record cannot be read");
      const entry = templateEntry("snap-1", 1);
      const value = { ...entry.value!, artifact_id: "rfs-1" };
      await catalog.merge([{ ...entry, value }]);
      expect(keeps.whyBytes(DIGEST)).toBeUndefined();
    }));

  it("while a folder of snapshots cannot be read", () =>
    withPins(async ({ dataDir, pins: keeps }) => {
      await symlink("templates", join(dataDir, "templates"));
      await keeps.refresh();
      expect(keeps.whyBytes(DIGEST)).toMatch(/templates cannot be read: ELOOP/);
      await rm(join(dataDir, "templates"));
      await keeps.refresh();
      expect(keeps.whyBytes(DIGEST)).toBeUndefined();
    }));

  it("if an unreadable row may refer to them", () =>
    withPins(async ({ pins: keeps, quarantined, catalog }) => {
      await keeps.refresh();
      const { artifact } = createSidecar("rfs-1", createManifest(new Uint8Array(9)));
      await catalog.merge([
        { owner: "@cluster", kind: "artifact", id: "rfs-1", version: 1, value: artifact },
      ]);
      const isKept = (row: QuarantinedRow) => {
        quarantined.splice(0, 1, row);
        return keeps.whyArtifact("rfs-1") !== undefined;
      };
      expect(isKept(quarantinedRow("template", "snap-1", '{"artifact_id":"rfs-1",'))).toBe(true);
      expect(isKept(quarantinedRow("template", "snap-1", '{"artifact_id":"rfs-2",'))).toBe(false);
      expect(isKept(quarantinedRow("template", "snap-1", '{"template_id":"sn'))).toBe(true);
      expect(isKept(quarantinedRow("tag", "name", "{"))).toBe(false);
      expect(isKept(quarantinedRow("artifact", "rfs-2", "{"))).toBe(false);
    }));
});

it("the folder of an interrupted snapshot stays only until the snapshot is deleted", () =>
  withPins(async ({ pins: keeps, catalog }) => {
    await catalog.merge([templateEntry("snap-1", 1)]);
    expect(keeps.whyFolder("templates", "snap-1")).toBeDefined();
    await catalog.merge([{ owner: "@cluster", kind: "template", id: "snap-1", version: 2 }]);
    expect(keeps.whyFolder("templates", "snap-1")).toBeUndefined();
  }));

it("folders of sandboxes' snapshots and of unreadable rows are never deleted", () =>
  withPins(
    async ({ dataDir, pins: keeps, quarantined, catalog, put }) => {
      const layout = createDataLayout({
        catalog,
        records: createRecords(catalog, loneRegisters(catalog) as never),
        facts: createFacts(catalog, { now: () => 0 } as never, "a"),
        store: { inventory: () => [], isPartialOpen: () => false },
        isWorking: () => false,
        dataDir,
        pins: keeps,
      });
      await put(`artifacts/sha256/${HEX}/rfs-1.json.bad`, "{");
      await layout.prepare();
      const why = (folder: string, name: string) => {
        const place = layout.layout.find((one) => one.folder === folder);
        return place?.isKnown(name) === true ? "known" : place?.whyKept?.(name);
      };
      expect(why("templates", "snap-1")).toBeDefined();
      expect(why("templates", "snap-1.g2")).toBeDefined();
      expect(why("templates", "snap-1.new")).toBeUndefined();
      expect(why("templates", "tpl-1.g1")).toBeUndefined();
      expect(why("templates", "tpl-former.g1")).toMatch(/older than this catalog/);
      quarantined.push(quarantinedRow("template", "tpl-1", '{"artifact_id":"rfs-1"'));
      expect(why("templates", "tpl-1.g1")).toMatch(/template\/tpl-1 cannot be read/);
      expect(why("sandboxes", "sb-1")).toBeDefined();
      expect(why("sandboxes", ".waiting")).toBe("known");
      expect(why("artifacts/sha256", HEX)).toBe("the record beside it cannot be read");
      expect(why("artifacts/sha256", OTHER)).toBeUndefined();
      await put("templates/snap-1/snapshot.json", recordOn(OTHER));
      await layout.prepare();
      for (const name of [OTHER, `${OTHER}.2`]) {
        expect(why("artifacts/damaged", name)).toBe("templates/snap-1 uses it");
      }
    },
    ["templates/tpl-former.g1"],
  ));

it("a new catalog keeps existing files until a row names them or an operator decides", () =>
  withFolder(async (dataDir) => {
    for (const name of ["templates/tpl-1.g1", "templates/tpl-2.g1"]) {
      await mkdir(join(dataDir, name), { recursive: true });
    }
    const catalog = await openMemoryCatalog();
    const open = () => openPreexistingFiles(catalog, dataDir, recordedLog());
    await open();
    await mkdir(join(dataDir, "templates/tpl-3.g1"));
    // This is determined once. Later files belong to this catalog.
    const preexisting = await open();
    expect(preexisting.count).toBe(2);
    const keeps = createPins({ catalog, dataDir, preexisting });
    const folders = pinnedFolders(realFolders, { dataDir, pins: keeps, mounts: noMounts, catalog });
    const removeAll = async () => {
      for (const name of ["tpl-1.g1", "tpl-2.g1", "tpl-3.g1"]) {
        await folders.remove(join(dataDir, "templates", name));
      }
      return readdir(join(dataDir, "templates"));
    };
    expect(await removeAll()).toEqual(["tpl-1.g1", "tpl-2.g1"]);
    await catalog.table("driver-snapshot").put("tpl-1", { dir: "/before/templates/tpl-1.g1" });
    expect(await removeAll()).toEqual(["tpl-2.g1"]);
    expect(await preexisting.forget("templates/tpl-2.g1")).toBe(true);
    expect(await removeAll()).toEqual([]);
    expect((await open()).count).toBe(1);
  }));
