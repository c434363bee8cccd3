/** Ends a process in a sandbox, and everything that it has started. */
import { randomUUID } from "node:crypto";
import { ATTACHMENT, backoffMs, isAppError } from "../../../domain/core.ts";
import { type ProcessDeps, mayPass } from "./connection.ts";

const RETRY = { firstMs: 50, maxMs: 1_000 };

/** Waits for a daemon that is away. Succeeds if the process or its sandbox has ended. */
export async function killProcess(
  { client, clock }: ProcessDeps,
  params: { readonly id: string; readonly pid: number },
  signal: AbortSignal,
): Promise<void> {
  const deadline = clock.monotonic() + ATTACHMENT.reconnectMs;
  // The key spares a later process with the same id, if only the response was lost.
  const headers = { "idempotency-key": randomUUID() };
  // The loop repeats the request, also one that a crash of the daemon has left half done.
  const call = { params, headers, signal, awaitsRestart: false };
  for (let attempt = 1; ; attempt++) {
    try {
      await client.call("DELETE /v1/sandboxes/{id}/processes/{pid}", call);
      return;
    } catch (error) {
      if (isAppError(error, "sandbox_not_found")) return;
      const isPending = mayPass(error) || isAppError(error, "idempotency_in_progress");
      if (!isPending || clock.monotonic() > deadline) throw error;
    }
    await clock.sleep(backoffMs(RETRY, attempt), { signal });
  }
}
