/**
 * The row `schema` says which releases may open a catalog: this release and the previous one.
 *
 * 0.2.0 accepts no number above 1, but it accepts a list of features that it knows. 0.1.0 refuses
 * the feature "projects" and prints the row, so this release names that feature in every catalog.
 * 0.2.0 would delete volumes that have layers, so it is kept out until the disks are flat again.
 */
import { jsonCodec, tooNew } from "./codec.ts";
import { levelDatabase, type Database, type Operation } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceKey, spaceRange } from "./spaces.ts";

const SCHEMA_KEY = spaceKey(SPACES.meta, "schema");
const VERSION = 1;
const FEATURE = "projects";
const FLAT_SCHEMA = `${VERSION} with ${FEATURE}: install the newer release again`;
const SCHEMA = `${VERSION} with disk layers: install the newer release again, and see its guest flatten-disks`;
/** 0.2.0 rewrites the list from these rows, so one of them keeps 0.1.0 out after a downgrade. */
const FEATURE_ROWS = spaceRange(SPACES.meta, "obstacle/");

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
  for await (const page of database.pages(FEATURE_ROWS)) {
    for (const [key] of page) operations.push({ type: "del", key });
  }
  return [
    ...operations,
    putJson(`${FEATURE_ROWS.gte}release`, FEATURE),
    putJson(SCHEMA_KEY, SCHEMA),
  ];
}

/**
 * Lets 0.2.0 open the catalog, after work during which no daemon can start.
 * @throws AppError catalog_locked, catalog_too_new, and what `flattenDisks` throws
 */
export async function allowPreviousRelease(
  dir: string,
  flattenDisks: () => Promise<void>,
): Promise<void> {
  const database = await levelDatabase(dir);
  await database.open();
  try {
    const operations = await checkSchema(database);
    await flattenDisks();
    await database.batch([...operations, putJson(SCHEMA_KEY, FLAT_SCHEMA)], { sync: true });
  } finally {
    await database.close();
  }
}
