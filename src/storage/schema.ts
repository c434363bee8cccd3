/**
 * The row `schema` says which releases may open a catalog: this release and the previous one.
 *
 * 0.2.0 accepts no number above 1, but it accepts a list of features that it knows. 0.1.0 refuses
 * the feature "projects" and prints the row, so this release names that feature in every catalog.
 */
import { jsonCodec, tooNew } from "./codec.ts";
import type { Database, Operation } from "./database.ts";
import { SPACES, TABLE_SPACES, spaceKey, spaceRange } from "./spaces.ts";

const SCHEMA_KEY = spaceKey(SPACES.meta, "schema");
const VERSION = 1;
const FEATURE = "projects";
const SCHEMA = `${VERSION} with ${FEATURE}: install the newer release again`;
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
