/** `wait`: prints the exit codes of sandboxes when they end. */
import { isAppError, toExitCode } from "../../../domain/core.ts";
import type { Client } from "../../../client/api/client.ts";
import { ExitCode, type CliIo } from "../../../client/api/io.ts";
import { plain } from "../../../client/api/plain-text.ts";

/** Time that a node gets to record a deletion, or to learn of a move. */
const RETRY = { times: 20, pauseMs: 250 } as const;

async function awaitExitCode(io: CliIo, client: Client, typed: string): Promise<number> {
  let [id, retries] = [typed, 0];
  for (;;) {
    try {
      const { sandbox_id, status, end } = await client.call("GET /v1/sandboxes/{id}/wait", {
        params: { id },
        silenceMs: 0,
      });
      if (status === "STOPPED" || status === "DELETED") return toExitCode(end);
      // Another sandbox may get the name.
      [id, retries] = [sandbox_id, RETRY.times];
    } catch (error) {
      if (!isAppError(error, "sandbox_not_found") || retries-- === 0) throw error;
      await io.clock.sleep(RETRY.pauseMs, { signal: io.interrupted });
    }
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
      io.out(`${await awaitExitCode(io, client, id)}\n`);
    } catch (error) {
      if (!isAppError(error, "sandbox_not_found")) throw error;
      io.err(`error: ${plain(error.message)}\n`);
      exit = error.row.exit;
    }
  }
  if (exit !== 0) throw new ExitCode(exit);
}
