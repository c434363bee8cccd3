/** Repeats the steps that a move cannot end without. */
import { backoffMs, errorText, type MoveTicket } from "../../../../domain/index.ts";
import type { SideDeps } from "./deps.ts";

const RETRY = { firstMs: 200, maxMs: 2_000 };

/** @throws AppError daemon_draining; the next daemon then settles the move */
export async function untilDone<T>(
  { clock, log, closing, sandboxes }: SideDeps,
  { move_id }: MoveTicket,
  step: () => Promise<T>,
): Promise<T> {
  for (let failures = 1; ; failures++) {
    try {
      return await step();
    } catch (error) {
      closing.throwIfAborted();
      // A shutdown waits for the sandbox's lock, and the other voters may be shutting down too.
      sandboxes.handOver.assertHostStays();
      const fields = { move_id, reason: errorText(error) };
      log[failures === 1 ? "warn" : "debug"]("a move cannot be settled yet", fields);
      await clock.sleep(backoffMs(RETRY, failures), { signal: closing });
    }
  }
}
