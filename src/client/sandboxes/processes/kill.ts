/** Ends a process in a sandbox, and everything that it has started. */
import { randomUUID } from "node:crypto";
import { ATTACHMENT, backoffMs, isAppError } from "../../../domain/core.ts";
import type { Client } from "../../api/client.ts";
import { type ProcessDeps, mayPass } from "./connection.ts";

const SIGKILL = 9;
const RETRY = { firstMs: 50, maxMs: 1_000 };

interface KillCall {
  readonly params: { readonly id: string; readonly pid: number };
  readonly signal: AbortSignal;
}

/** A daemon of 0.4.0 kills only the process's group, and only in a running sandbox. */
async function killGroup(client: Client, { params, signal }: KillCall): Promise<void> {
  try {
    const body = { signal: SIGKILL };
    await client.call("PUT /v1/sandboxes/{id}/processes/{pid}", { params, body, signal });
  } catch (error) {
    if (isAppError(error, "not_found")) return;
    if (!isAppError(error, "wrong_status")) throw error;
    const sandbox = await client.call("GET /v1/sandboxes/{id}", {
      params: { id: params.id },
      signal,
    });
    if (sandbox.status !== "STOPPED") throw error;
  }
}

/** @param key spares a later process with the same id, if only the response was lost */
async function requestKill(client: Client, call: KillCall, key: string): Promise<void> {
  try {
    // The caller repeats the request, also one that a crash of the daemon has left half done.
    const once = { headers: { "idempotency-key": key }, awaitsRestart: false };
    await client.call("DELETE /v1/sandboxes/{id}/processes/{pid}", { ...call, ...once });
  } catch (error) {
    if (!isAppError(error, "method_not_allowed")) throw error;
    await killGroup(client, call);
  }
}

/** Waits for a daemon that is away. Succeeds if the process or its sandbox has ended. */
export async function killProcess(
  { client, clock }: ProcessDeps,
  params: KillCall["params"],
  signal: AbortSignal,
): Promise<void> {
  const deadline = clock.monotonic() + ATTACHMENT.reconnectMs;
  const key = randomUUID();
  for (let attempt = 1; ; attempt++) {
    try {
      return await requestKill(client, { params, signal }, key);
    } catch (error) {
      if (isAppError(error, "sandbox_not_found")) return;
      const isPending = mayPass(error) || isAppError(error, "idempotency_in_progress");
      if (!isPending || clock.monotonic() > deadline) throw error;
    }
    await clock.sleep(backoffMs(RETRY, attempt), { signal });
  }
}
