/** Ends a process in a sandbox, and everything that it has started. */
import type { ProcessDeps } from "./connection.ts";

export async function killProcess(
  { client }: ProcessDeps,
  params: { readonly id: string; readonly pid: number },
  signal: AbortSignal,
): Promise<void> {
  await client.call("DELETE /v1/sandboxes/{id}/processes/{pid}", { params, signal });
}
