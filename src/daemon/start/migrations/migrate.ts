/**
 * Brings what earlier releases have stored on this node into today's form, before anything reads
 * it. Replicated records are never rewritten here: they belong to the cluster, and also arrive from
 * members of the previous release and from backups.
 */
import type { Catalog, Log } from "../../../domain/index.ts";
import { MIGRATIONS_DONE } from "../../../storage/index.ts";
import { dropOversizedEnded, dropStrayTokens } from "./sandbox-rows.ts";

/**
 * A migration runs again after a crash and after a downgrade, so it must leave data in today's form
 * as it is. The previous release must be able to read the result.
 */
export type Migration = (catalog: Catalog) => Promise<void>;

/** In the order in which they run. The catalog stores their names. */
const MIGRATIONS: Readonly<Record<string, Migration>> = {
  "drop-oversized-ended": dropOversizedEnded,
  "drop-stray-tokens": dropStrayTokens,
};

/** Runs the migrations that have not run since another release last opened the catalog. */
export async function migrate(catalog: Catalog, log: Log, migrations = MIGRATIONS): Promise<void> {
  const settings = catalog.table("setting");
  const stored = await settings.get(MIGRATIONS_DONE);
  const done: unknown[] = Array.isArray(stored) ? stored : [];
  for (const [name, run] of Object.entries(migrations)) {
    if (done.includes(name)) continue;
    await run(catalog);
    log.debug("a migration has run", { migration: name });
  }
  // This also drops the names of a later release, which must repeat its migrations.
  const names = Object.keys(migrations);
  if (names.join() !== done.join()) await settings.put(MIGRATIONS_DONE, names);
}
