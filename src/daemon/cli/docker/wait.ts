/** `wait`: prints the exit codes of sandboxes when they end. */
import { isAppError, toExitCode } from "../../../domain/core.ts";
import type { Client } from "../../../client/api/client.ts";
import { ExitCode, type CliIo } from "../../../client/api/io.ts";
import { plain } from "../../../client/api/plain-text.ts";

async function awaitExitCode(client: Client, typed: string): Promise<number> {
  for (let id = typed; ;) {
    const { sandbox_id, status, end } = await client.call("GET /v1/sandboxes/{id}/wait", {
      params: { id },
      silenceMs: 0,
    });
    if (status === "STOPPED" || status === "DELETED") return toExitCode(end);
    // Another sandbox may get the name.
    id = sandbox_id;
  }
}

/** Prints in the order of `ids`. @throws ExitCode if a sandbox was not found */
export async function printExitCodes(
  io: CliIo,
  client: Client,
  ids: readonly string[],
): Promise<void> {
  let exit = 0;
  for (const id of ids) {
    try {
      io.out(`${await awaitExitCode(client, id)}\n`);
    } catch (error) {
      if (!isAppError(error, "sandbox_not_found")) throw error;
      io.err(`error: ${plain(error.message)}\n`);
      exit = error.row.exit;
    }
  }
  if (exit !== 0) throw new ExitCode(exit);
}
