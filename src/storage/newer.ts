/**
 * Detects rows written by a newer release. What such a row describes must not be mistaken for an
 * orphan, so the catalog refuses to open, and nothing in it is changed before this check.
 */
import { AppError } from "../domain/index.ts";
import { ROW_VERSION, isEntryKind, storedVersion, tooNew } from "./codec.ts";
import type { Database } from "./database.ts";
import { SPACES, TABLE_SPACES, parseEntryKey, keyWithoutSpace, spaceRange } from "./spaces.ts";

const KIND = /^[a-z][a-z-]{0,63}$/;

/** @throws AppError catalog_too_new when a newer release wrote the entry */
export function assertKnownEntry(key: string, text: string): void {
  const [kind, id] = parseEntryKey(key) ?? [];
  const stored = storedVersion(text);
  if (kind === undefined || Number.isNaN(stored)) return;
  if (isEntryKind(kind)) {
    if (stored > ROW_VERSION) throw tooNew(`the record ${kind}/${id}`, stored, ROW_VERSION);
  } else if (KIND.test(kind)) {
    throw new AppError(
      "catalog_too_new",
      `the record ${kind}/${id} (version ${stored}) is of a kind that this release does not know: ` +
        "install the newer release again. Nothing was changed",
    );
  }
}

/** @throws AppError catalog_too_new when a newer release wrote one of the entries */
export async function assertKnownEntries(database: Database): Promise<void> {
  for await (const page of database.pages(spaceRange(SPACES.entry))) {
    for (const [key, text] of page) assertKnownEntry(key, text);
  }
}

/**
 * Long tables whose rows describe nothing on disk: only their last rows are checked. A newer row
 * that is missed here is refused when it is read.
 */
const LAST_ROWS: Readonly<Record<string, number>> = {
  "job-log": 100,
  idempotency: 100,
  audit: 100,
  // A daemon reads all refs before it starts any work.
  "runtime-ref": 10_000,
};

/** @throws AppError catalog_too_new when a newer release wrote a row of a local table */
export async function assertKnownTables(database: Database): Promise<void> {
  for (const [table, space] of Object.entries(TABLE_SPACES)) {
    const limit = LAST_ROWS[table];
    const range = {
      ...spaceRange(space),
      ...(limit === undefined ? {} : { reverse: true, limit }),
    };
    for await (const page of database.pages(range)) {
      for (const [key, text] of page) {
        const stored = storedVersion(text);
        if (!(stored > ROW_VERSION)) continue;
        throw tooNew(`the row ${table}/${keyWithoutSpace(key)}`, stored, ROW_VERSION);
      }
    }
  }
}
