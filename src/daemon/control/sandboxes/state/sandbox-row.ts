/** How a sandbox is stored in the node's catalog. */
import type { Catalog, LocalWrite, SandboxInfo, SandboxRequest } from "../../../../domain/index.ts";
import type { StoredTokens } from "../access/sandbox-tokens.ts";

/** Everything that a node's catalog has about a sandbox. */
export interface SandboxRow {
  readonly info: SandboxInfo;
  /** The request that started the sandbox. Absent if the row was rebuilt from its files. */
  readonly spec?: SandboxRequest;
  readonly tokens?: StoredTokens;
}

type StoredRow = SandboxInfo & Pick<SandboxRow, "spec"> & { has_tokens?: boolean };

const TOKEN_ROWS = "sandbox-tokens/";

/** @param row absent to delete the sandbox's rows */
export function toSandboxWrites(sandboxId: string, row?: SandboxRow): LocalWrite[] {
  const value = row && { ...row.info, spec: row.spec, has_tokens: row.tokens !== undefined };
  return [
    { table: "sandbox", key: sandboxId, value },
    { table: "setting", key: TOKEN_ROWS + sandboxId, value: row?.tokens },
  ];
}

export async function* readSandboxRows(catalog: Catalog): AsyncGenerator<SandboxRow> {
  const tokenRows = new Map<string, StoredTokens>();
  for await (const [key, row] of catalog.table("setting").range({ prefix: TOKEN_ROWS })) {
    tokenRows.set(key.slice(TOKEN_ROWS.length), row as StoredTokens);
  }
  for await (const [id, row] of catalog.table("sandbox").range()) {
    // The note is dropped, because the driver reports its problem again if that still exists.
    const { spec, has_tokens, note: _note, ...info } = row as StoredRow;
    yield { info, spec, tokens: has_tokens === true ? tokenRows.get(id) : undefined };
  }
}
