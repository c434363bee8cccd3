/** Handles signals and programming errors, and limits how long a shutdown may take. */
import { join } from "node:path";
import { type Log } from "../../domain/index.ts";

const EXIT_BUG = 70;
const EXIT_IMPATIENT = 1;
/** Stops the daemon as SIGTERM does, but pauses the sandboxes first. */
export const HOST_SHUTDOWN = "SIGUSR2";

/**
 * An empty file that `daemon stop --pause` creates before it sends that signal. It tells the daemon
 * that the host stays up, so a guest whose memory cannot be saved may keep running.
 */
export const toPauseRequest = (dataDir: string, pid: number): string =>
  join(dataDir, `pause-request-${pid}`);

/** The part of `process` that this file uses. */
export interface ProcessEvents {
  on(event: string, listener: (reason: unknown) => void): unknown;
  exit(code: number): void;
}

/**
 * The first SIGTERM or SIGINT resolves `stopped` with its name; a later SIGINT exits at once. SIGHUP
 * calls `reload`; reloads never overlap. An uncaught error is logged and ends the process with exit
 * code 70, so that the service manager restarts it.
 */
export function watchProcess(
  events: ProcessEvents,
  log: Log,
  reload: () => Promise<void>,
): { stopped: Promise<string> } {
  for (const event of ["uncaughtException", "unhandledRejection"]) {
    events.on(event, (error) => {
      log.error("the daemon exits because of a programming error", { err: error });
      events.exit(EXIT_BUG);
    });
  }
  let reloads = Promise.resolve();
  events.on("SIGHUP", () => {
    reloads = reloads.then(reload).catch((error: unknown) => {
      log.error("the reload failed; nothing has changed", { err: error });
    });
  });
  const stopped = new Promise<string>((resolve) => {
    events.on(HOST_SHUTDOWN, () => resolve(HOST_SHUTDOWN));
    let isSeen = false;
    for (const name of ["SIGTERM", "SIGINT"]) {
      events.on(name, () => {
        // At a shutdown, SIGTERM comes from init, and again from a parent such as npm or sudo.
        if (isSeen && name === "SIGINT") events.exit(EXIT_IMPATIENT);
        isSeen = true;
        resolve(name);
      });
    }
  });
  return { stopped };
}
