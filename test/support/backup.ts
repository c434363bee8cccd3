/** Backups for tests of their file, made without a daemon. */
import { buffer } from "node:stream/consumers";
import {
  writeBackup,
  captureRecords,
  type BackupContent,
} from "../../src/daemon/control/backups/write.ts";
import { createLocalParts } from "../../src/daemon/control/bundles/export-parts.ts";
import type { BackupHeader } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { aManifest, createBundle, type TestFile } from "./bundle.ts";
import { memoryRecords } from "./records.ts";
import { templateValue, memoryDatabase, realClock as clock, recordedLog } from "./storage.ts";
import type { Backup } from "../../src/daemon/control/backups/read.ts";

export const HEADER: BackupHeader = {
  has_volumes: false,
  has_sandboxes: false,
  format: "templatecenter-backup",
  version: 1,
  created_at: "2026-11-21T12:00:00.000Z",
  node_id: "a",
  cluster_id: "",
  program: "test",
  files: "all",
  settings: { audit_rows: 5_000, allowed_hosts: ["a.example"] },
  warnings: [],
};

export const wantsAll = async () => true;

export async function* splitPieces(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

/** Writes a backup of two templates, which both have the file as their root filesystem. */
export function createBackup(file: TestFile, over: Partial<BackupContent> = {}): Promise<Buffer> {
  const records = captureRecords({ list: () => [] });
  for (const id of ["tpl-1", "tpl-2"]) records.template.set(id, templateValue(id));
  const open = async () => ({
    manifest: aManifest(file),
    body: splitPieces(await createBundle(file)),
    parts: createLocalParts([{ manifest: file.manifest, file: file.handle }]),
  });
  return buffer(writeBackup({ header: HEADER, records, open, isWanted: wantsAll, ...over }));
}

/** What a restore of records needs, over an empty catalog. */
export async function emptyNode() {
  const openDatabase = async () => memoryDatabase();
  const catalog = await openCatalog({ dir: "", log: recordedLog(), clock, openDatabase });
  return { catalog, records: memoryRecords(catalog), clock, nodes: { all: () => [] } };
}

/** Writes the templates, tags, jobs and artifacts of a backup that a test has changed. */
export const rewriteBackup = ({ header, records }: Backup) =>
  writeBackup({
    header,
    records: { ...captureRecords({ list: () => [] }), ...records },
    isWanted: async () => false,
    open: () => Promise.reject(new Error("the backup has no files")),
  });
