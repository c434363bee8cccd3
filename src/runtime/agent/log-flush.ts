/**
 * Fetches the output that a sandbox's command has written, but that is still in the guest. This
 * needs no request of its own, so it works with any agent.
 */
import { withTimeLimit } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import type { CommandLog } from "./command-log.ts";
import { REQUEST } from "./frames.ts";
import { awaitStartup } from "./command-startup.ts";

/**
 * In each turn the agent reads its pipes, responds to requests, and then sends the log. The turn of
 * the first response may have begun before the write, and the second response precedes the output.
 */
const TURNS = 3;
/** The agent reads at least this much in a turn, even from a terminal, unless less is left. */
const MIN_READ_BYTES = 2_048;
/** More than the pipes and the agent hold, so any further output was written after the request. */
const MAX_PENDING_BYTES = 1_048_576;
/** The log of a guest that does not respond must stay readable. */
const MAX_FLUSH_MS = 3_000;

async function fetchOutput(connection: AgentConnection, log: CommandLog, signal: AbortSignal) {
  const limit = log.end + MAX_PENDING_BYTES;
  while (!signal.aborted && log.end < limit) {
    const before = log.end;
    // The agent stops reading while too much of the log is unconfirmed.
    await log.written;
    for (let turn = 0; turn < TURNS; turn++) await connection.open(REQUEST.clock).started;
    if (log.end - before < MIN_READ_BYTES) return;
  }
}

/** Never rejects: a guest that ends or is paused meanwhile has a log all the same. */
export async function flushLog(connection: AgentConnection, log: CommandLog): Promise<void> {
  // Scripts read the log right after a start, and expect what a short command prints.
  await awaitStartup(connection);
  const fetch = (late: AbortSignal) => fetchOutput(connection, log, late);
  await withTimeLimit(fetch, { clock: connection.clock, ms: MAX_FLUSH_MS }).catch(() => undefined);
}
