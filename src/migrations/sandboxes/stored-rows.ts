/** Migrations of the local rows about sandboxes. */
import { isDeepStrictEqual } from "node:util";
import {
  LIMITS,
  type LocalWrite,
  type SandboxInfo,
  type SandboxRequest,
} from "../../domain/index.ts";
import type { DataFolder } from "../migration.ts";
import { upgradeSandbox } from "./sandbox-forms.ts";
import { deriveWanted } from "./unfinished-restarts.ts";

const TOKEN_ROWS = "sandbox-tokens/";

type StoredRow = SandboxInfo & { spec?: SandboxRequest; tokens?: unknown; has_tokens?: boolean };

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
  const settings = catalog.table("setting");
  for await (const [key] of settings.range({ prefix: TOKEN_ROWS })) {
    const row = await catalog.table("sandbox").get(key.slice(TOKEN_ROWS.length));
    if ((row as { has_tokens?: boolean } | undefined)?.has_tokens !== true)
      await settings.delete(key);
  }
}

/** Some rows of 0.1.0 contain the sandbox's tokens, which now have a row of their own. */
export async function separateTokens({ catalog }: DataFolder): Promise<void> {
  const local: LocalWrite[] = [];
  for await (const [key, stored] of catalog.table("sandbox").range()) {
    const { tokens, ...row } = stored as StoredRow;
    if (tokens === undefined) continue;
    local.push({ table: "sandbox", key, value: { ...row, has_tokens: true } });
    if (row.has_tokens !== true)
      local.push({ table: "setting", key: TOKEN_ROWS + key, value: tokens });
  }
  await catalog.merge([], { local });
}

/** Gives each row today's description of its sandbox, and the goal of an interrupted restart. */
export async function upgradeSandboxRows({ catalog, clock }: DataFolder): Promise<void> {
  const local: LocalWrite[] = [];
  for await (const [key, stored] of catalog.table("sandbox").range()) {
    const { spec, ...info } = stored as StoredRow;
    // A row that was rebuilt from a sandbox's files has no request, and no old forms.
    if (spec === undefined) continue;
    const upgraded = upgradeSandbox({ info, spec });
    const row: StoredRow = { ...upgraded.info, spec: upgraded.spec };
    const wanted = info.wanted ?? deriveWanted(upgraded.info, clock.now());
    if (wanted !== undefined) row.wanted = wanted;
    if (!isDeepStrictEqual(row, stored)) local.push({ table: "sandbox", key, value: row });
  }
  await catalog.merge([], { local });
}
