/**
 * Detects files in the data folder that a newer release has written, before anything is changed: a
 * file that cannot be parsed would be treated as missing. The catalog checks its own rows.
 */
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { slices } from "../../domain/index.ts";
import { ROW_VERSION, storedVersion, tooNew } from "../../storage/index.ts";

/** Newest known format of each file. Raise it when the file's schema changes. */
const FILES = {
  "cluster.json": 1,
  "identity.key": 1,
  "guest/guest.json": 1,
} as const;

/** Newest known format of the files in each folder of a snapshot or sandbox. */
const RECORDS = {
  "snapshot.json": 3,
  ".templatecenter.json": 1,
  ".record.json": 1,
  "vm.json": 1,
  "sandbox.json": 1,
} as const;

const FOLDERS = ["templates", "snapshots", "sandboxes"] as const;
/** Nothing is served yet, and reading small files synchronously takes a fifth of the time. */
const FOLDERS_PER_TURN = 200;

/** Returns undefined if the read fails: the module that owns the file handles that. */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

const namesIn = (dir: string): string[] => attempt(() => readdirSync(dir)) ?? [];

function assertKnownFile(path: string, known: number): void {
  const stored = attempt(() => JSON.parse(readFileSync(path, "utf8")) as Record<string, unknown>);
  const format = stored?.["format"] ?? stored?.["version"];
  if (typeof format === "number" && format > known) throw tooNew(path, format, known);
}

function assertKnownRecords(dir: string): void {
  const names = namesIn(dir);
  for (const [name, known] of Object.entries(RECORDS)) {
    if (names.includes(name)) assertKnownFile(`${dir}/${name}`, known);
  }
}

function assertKnownSidecars(dir: string): void {
  for (const name of namesIn(dir)) {
    if (!name.endsWith(".json")) continue;
    const path = join(dir, name);
    const stored = storedVersion(attempt(() => readFileSync(path, "utf8")) ?? "");
    if (stored > ROW_VERSION) throw tooNew(path, stored, ROW_VERSION);
  }
}

async function checkFolders(parent: string, check: (dir: string) => void): Promise<void> {
  for (const some of slices(namesIn(parent), FOLDERS_PER_TURN)) {
    for (const name of some) check(`${parent}/${name}`);
    await nextTurn();
  }
}

/** @throws AppError catalog_too_new, with the file's path and both versions */
export async function assertKnownFormats(dataDir: string): Promise<void> {
  for (const [name, known] of Object.entries(FILES)) assertKnownFile(join(dataDir, name), known);
  for (const folder of FOLDERS) await checkFolders(join(dataDir, folder), assertKnownRecords);
  await checkFolders(join(dataDir, "artifacts/sha256"), assertKnownSidecars);
}
