/** Checks and raises the catalog's version, which is also the version of the whole data folder. */
import { jsonCodec, tooNew } from "./codec.ts";
import type { Database, Operation } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceKey } from "./spaces.ts";

const SCHEMA_KEY = spaceKey(SPACES.meta, "schema");
/** Raise it with the first migration after a release, so that the release refuses the result. */
const VERSION = 2;

/**
 * Row of the `setting` table that a new catalog starts with. It means that files found in the data
 * folder have not been checked yet.
 */
export const PREEXISTING_FILES = "former-files";

export const putJson = (key: string, value: unknown): Operation => ({
  type: "put",
  key,
  value: jsonCodec.encode(value),
});

/**
 * Returns the operations that mark the catalog as opened by this release.
 * @throws AppError catalog_too_new
 */
export async function checkSchema(database: Database): Promise<Operation[]> {
  const text = await database.get(SCHEMA_KEY);
  const stored = text === undefined ? VERSION : jsonCodec.decode(text);
  // A description may follow the number.
  const version = typeof stored === "string" ? Number.parseInt(stored, 10) : stored;
  const isKnown = typeof version === "number" && version <= VERSION;
  if (!isKnown) throw tooNew("the catalog", JSON.stringify(stored), VERSION);
  const operations: Operation[] = [];
  if (text === undefined)
    operations.push(putJson(spaceKey(TABLE_SPACES.setting, PREEXISTING_FILES), null));
  return [...operations, putJson(SCHEMA_KEY, VERSION)];
}
