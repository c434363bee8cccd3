/** `wait`: prints the exit codes of sandboxes when they end. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { awaitExitCode } from "../../client/sandboxes/lifecycle.ts";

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
      io.err(`error: ${error.message}\n`);
      exit = error.row.exit;
    }
  }
  if (exit !== 0) throw new ExitCode(exit);
}
