/** Migrations of the local rows about sandboxes. */
import { LIMITS } from "../domain/index.ts";
import type { DataFolder } from "./migration.ts";

/**
 * 0.1.0 kept records of deleted sandboxes of any size, which may not fit into the heap together.
 * Drops the largest records until the rest is within the limit.
 */
export async function dropOversizedEnded({ catalog }: DataFolder): Promise<void> {
  const settings = catalog.table("setting");
  const rows: { key: string; bytes: number }[] = [];
  for await (const [key, row] of settings.range({ prefix: "ended-sandbox/" })) {
    const info = (row as { info?: unknown } | null)?.info ?? {};
    rows.push({ key, bytes: Buffer.byteLength(JSON.stringify(info)) });
  }
  let total = 0;
  for (const { key, bytes } of rows.sort((a, b) => a.bytes - b.bytes)) {
    total += bytes;
    if (total > LIMITS.endedRecordsBytes.total) await settings.delete(key);
  }
}

/**
 * The first release knows no tokens. After a downgrade to it, it left those of the sandboxes that
 * it deleted, and may have given their ids to other sandboxes, which must not inherit the tokens.
 */
export async function dropStrayTokens({ catalog }: DataFolder): Promise<void> {
  const prefix = "sandbox-tokens/";
  const settings = catalog.table("setting");
  for await (const [key] of settings.range({ prefix })) {
    const row = await catalog.table("sandbox").get(key.slice(prefix.length));
    if ((row as { has_tokens?: boolean } | undefined)?.has_tokens !== true)
      await settings.delete(key);
  }
}
