/** Up to 0.4.0 a row has no `wanted`, so only other fields show a restart that was interrupted. */
import { type SandboxInfo, type Wanted, wantsRestart } from "../../domain/index.ts";

export function deriveWanted(info: SandboxInfo, nowMs: number): Wanted | undefined {
  const { main, lease, status, restarted_at = "" } = info;
  if (main?.pending !== true || main.error !== undefined || lease !== undefined) return undefined;
  const restart: Wanted = { state: "command", cause: "policy" };
  if (status !== "STOPPED") return restarted_at > (main.started_at ?? "") ? restart : undefined;
  // Only a new restart first completes the mounts.
  if (info.deferred_mounts !== undefined) return undefined;
  // The guest may have booted before the row could say so.
  return wantsRestart(info, nowMs) ? restart : undefined;
}
