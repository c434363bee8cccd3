/** Keeps guests from getting a process that their host's shutdown would no longer save. */
import { AppError } from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";

/**
 * A shutdown lists the sandboxes once, and waits for their locks. So whatever starts a process
 * calls this under the sandbox's lock, or in the turn in which it adds and locks a new sandbox.
 * @throws AppError daemon_draining
 */
export function assertHostStays({ isHostStopping, nodeId }: SandboxContext): void {
  if (isHostStopping)
    throw new AppError("daemon_draining", `the host of ${nodeId} is shutting down`);
}
