/** A guest enforces a command's timeout only while it runs, and its client must not wait for that. */
import { waitsForMemory } from "../../../domain/core.ts";
import type { ProcessDeps } from "./connection.ts";

const CHECK_MS = 1_000;

/** Resolves when the timeout is over and the sandbox is paused. @throws the signal's reason */
export async function awaitTimeoutInPause(
  { client, clock }: ProcessDeps,
  id: string,
  timeoutS: number,
  signal: AbortSignal,
): Promise<void> {
  await clock.sleep(timeoutS * 1_000, { signal });
  for (;;) {
    await clock.sleep(CHECK_MS, { signal });
    // The process's own connection reports a lost daemon or sandbox.
    const sandbox = await client
      .call("GET /v1/sandboxes/{id}", { params: { id }, signal })
      .catch(() => undefined);
    if (sandbox?.status === "PAUSED" || waitsForMemory(sandbox ?? {})) return;
  }
}
