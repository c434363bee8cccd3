/**
 * Brings what earlier releases have stored on this node into today's form, before anything reads
 * it. Opening the catalog has already raised its version, so those releases refuse the folder.
 */
import { tooNew } from "../storage/index.ts";
import { MIGRATIONS } from "./list.ts";
import type { DataFolder } from "./migration.ts";

/** Row of the `setting` table with the number of the last migration that has ended. */
const LAST_MIGRATION = "migrations";

/**
 * Runs the migrations that the folder has not had yet.
 * @throws AppError catalog_too_new if the folder has had a migration that is not in the list
 */
export async function migrateDataFolder(
  folder: DataFolder,
  migrations = MIGRATIONS,
): Promise<void> {
  const settings = folder.catalog.table("setting");
  const stored = await settings.get(LAST_MIGRATION);
  // Up to 0.5.0 the row is a list of names, and an even earlier release may have run since.
  const last = typeof stored === "number" ? stored : 0;
  const known = migrations.at(-1)?.number ?? 0;
  if (last > known) throw tooNew("the data folder", last, known);
  for (const { number, name, run } of migrations) {
    if (number <= last) continue;
    await run(folder);
    await settings.put(LAST_MIGRATION, number);
    folder.log.debug("a migration has run", { number, migration: name });
  }
}
