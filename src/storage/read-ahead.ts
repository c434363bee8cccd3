/** Lets another thread read a local table while this one loads the entries. */
import type { LocalTableName } from "../domain/index.ts";
import { ROW_VERSION } from "./codec.ts";
import type { Database, SharedRows } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceRange } from "./spaces.ts";

export interface SharedTable extends SharedRows {
  /** A row of the current version is this text, followed by JSON. */
  readonly marker: string;
}

export interface ReadAhead {
  readonly table: LocalTableName;
  /** Resolves when the other thread has closed the database. Must not reject. */
  read(table: SharedTable): Promise<void>;
}

/** Runs `load`, and ends only after the reader has, so that the database may then be closed. */
export async function withReadAhead<T>(
  database: Database,
  reader: ReadAhead | undefined,
  load: () => Promise<T>,
): Promise<T> {
  // Loading may put rows back from the quarantine, which the reader would miss.
  if (reader === undefined || (await hasQuarantine(database))) return load();
  const rows = await database.share?.(spaceRange(TABLE_SPACES[reader.table]));
  const reading = rows && reader.read({ ...rows, marker: `${ROW_VERSION}:` });
  try {
    return await load();
  } finally {
    await reading;
  }
}

async function hasQuarantine(database: Database): Promise<boolean> {
  for await (const page of database.pages({ ...spaceRange(SPACES.quarantine), limit: 1 })) {
    if (page.length > 0) return true;
  }
  return false;
}
