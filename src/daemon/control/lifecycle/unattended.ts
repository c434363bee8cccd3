/** Runs the starts for which no caller waits, and shows their errors in the sandbox's row. */
import { isAppError, type ErrorCode, type SandboxInfo } from "../../../domain/index.ts";
import { NOT_YET } from "../../../system/work/work-queue.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";

const MAX_ERROR_LENGTH = 1_000;
export const START_RETRY = { firstMs: 1_000, maxMs: 60_000 };
/** A deletion, a stop, a pause, a suspension or the daemon's end has come between, which is no fault. */
const OVERTAKEN: readonly ErrorCode[] = [
  "sandbox_not_found",
  "wrong_status",
  "daemon_draining",
  "project_suspended",
];

export interface UnattendedDeps extends NodeDeps<"log" | "projectSuspensions"> {
  readonly sandboxes: Pick<Sandboxes, "findRow" | "note" | "save" | "isHostStopping">;
  /** Reports whether the sandbox was deleted in this node's absence, and is about to be removed. */
  readonly wasDeleted: (info: SandboxInfo) => Promise<boolean>;
}

/** @returns the result for a work queue */
export async function tryUnattended(
  { sandboxes, wasDeleted, log, projectSuspensions }: UnattendedDeps,
  sandbox_id: string,
  start: () => Promise<unknown>,
): Promise<unknown> {
  const info = sandboxes.findRow(sandbox_id)?.info;
  if (info === undefined) return undefined;
  if ((await wasDeleted(info)) || sandboxes.isHostStopping()) return NOT_YET;
  if (projectSuspensions?.holds(info) === true) return NOT_YET;
  try {
    return await start();
  } catch (error) {
    if (!isAppError(error)) throw error;
    const restart_error = error.message.slice(0, MAX_ERROR_LENGTH);
    if (OVERTAKEN.includes(error.code) || restart_error === info.restart_error) return NOT_YET;
    // The cause is mostly one that the sandbox's user must fix, such as a quota or a failing command.
    log.warn("a sandbox could not run again", { sandbox_id, reason: restart_error });
    await sandboxes.note(sandbox_id, () => ({ restart_error }));
    await sandboxes.save(sandbox_id);
    return NOT_YET;
  }
}
