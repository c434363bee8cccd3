/**
 * Checks and writes the catalog's schema row. Releases before 0.3.0 would delete volumes that have
 * layers. They refuse a row that names an unknown feature, and print that row.
 */
import { jsonCodec, tooNew } from "./codec.ts";
import { levelDatabase, type Database, type Operation } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceKey } from "./spaces.ts";

const SCHEMA_KEY = spaceKey(SPACES.meta, "schema");
const VERSION = 1;
const SCHEMA = `${VERSION} with disk layers: install the newer release again`;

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
  const schema = text === undefined ? VERSION : jsonCodec.decode(text);
  const hasFeatures = typeof schema === "string" && schema.startsWith(`${VERSION} with `);
  if (schema !== VERSION && !hasFeatures)
    throw tooNew("the catalog", JSON.stringify(schema), VERSION);
  const operations: Operation[] = [];
  if (text === undefined)
    operations.push(putJson(spaceKey(TABLE_SPACES.setting, PREEXISTING_FILES), null));
  return [...operations, putJson(SCHEMA_KEY, SCHEMA)];
}

/**
 * Runs work while holding the catalog's lock, so that no daemon can start.
 * @throws AppError catalog_locked, catalog_too_new, and what `work` throws
 */
export async function withLockedCatalog(dir: string, work: () => Promise<void>): Promise<void> {
  const database = await levelDatabase(dir);
  await database.open();
  try {
    await checkSchema(database);
    await work();
  } finally {
    await database.close();
  }
}
