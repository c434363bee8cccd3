/**
 * Keeps a guest's clock right. It gets the time when it continues from a snapshot, but it runs by
 * its own oscillator, and stands still whenever the guest is paused.
 */
import type { AgentConnection } from "./agent-connection.ts";

/** Smaller differences are spread over a while, so that programs see no jump. */
const STEP_MS = 100;
/** A clock that is ahead is set back at once only from here on. */
const STEP_BACK_MS = 400;
/** Responses that took longer say too little. */
const ERROR_MS = 50;
const TRIES = 5;

/** Measures the difference as well as a busy host allows. */
export async function measureClock(
  connection: AgentConnection,
): Promise<{ readonly offsetMs: number; readonly errorMs: number }> {
  let best = await connection.clockOffset();
  for (let tries = 1; tries < TRIES && best.errorMs > ERROR_MS; tries++) {
    const next = await connection.clockOffset();
    if (next.errorMs < best.errorMs) best = next;
  }
  return best;
}

/** @returns by how many milliseconds the guest was ahead of this host */
export async function correctClock(connection: AgentConnection): Promise<number> {
  const { offsetMs, errorMs } = await measureClock(connection);
  if (Math.abs(offsetMs) <= errorMs + 1) return offsetMs;
  const isStep = offsetMs < 0 ? -offsetMs > STEP_MS : offsetMs > STEP_BACK_MS;
  connection.adjustClock(-offsetMs, isStep);
  return offsetMs;
}
