/** Reads the rows of a node's catalog as they are stored, including tombstones and histories. */
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Level } from "level";
import { SPACES, TABLE_SPACES, keyWithoutSpace } from "../../../src/storage/spaces.ts";
import { waitFor } from "../../support/daemon.ts";

const TABLES = new Map<string, string>(
  Object.entries({ ...SPACES, ...TABLE_SPACES }).map(([name, space]) => [space, name]),
);

export interface StoredRow {
  readonly table: string;
  readonly key: string;
  readonly text: string;
}

/** Reads a copy, because the daemon has the lock of the original. */
async function readCopy(dataDir: string): Promise<StoredRow[]> {
  const dir = await mkdtemp(join(tmpdir(), "catalog-"));
  try {
    await cp(join(dataDir, "catalog"), dir, { recursive: true });
    const database = new Level(dir, { createIfMissing: false });
    const rows = await database
      .iterator()
      .all()
      .finally(() => database.close());
    return rows.map(([key, text]) => ({
      table: TABLES.get(key.slice(0, 2)) ?? "unknown",
      key: keyWithoutSpace(key),
      text,
    }));
  } finally {
    await rm(dir, { recursive: true });
  }
}

/** A copy that was made during a compaction lacks files, and is made again. */
export async function readRows(dataDir: string): Promise<StoredRow[]> {
  const attempt = () => readCopy(dataDir).catch(() => undefined);
  // The last attempt shows why the copies fail.
  return waitFor("a whole copy of the catalog", attempt, 20_000).catch(() => readCopy(dataDir));
}

/** Names the kind of a row: its table, and the words at the start of its key. */
export function toRowKind({ table, key, text }: StoredRow): string {
  const toPrefix = (id = "") => /^[a-z]+(-[a-z]+(?=\/))*(?=[-/])/.exec(id)?.[0] ?? "";
  const [first = "", second] = key.split("\0");
  if (table === "setting") return `setting ${toPrefix(first)}`.trim();
  if (table !== "entry") return table;
  return text.includes('"value":') ? `${first} ${toPrefix(second)}`.trim() : "tombstone";
}
