/** Remembers the daemons of the current test file, whose logs are printed after a failure. */

export interface LoggedDaemon {
  readonly dataDir: string;
  readonly isRunning: boolean;
  readonly output: string;
}

const MAX_DAEMONS = 8;
export const MAX_LOG_CHARACTERS = 16_000;

/** For each daemon, the number of its latest start among the starts of all daemons. */
const latestStarts = new Map<LoggedDaemon, number>();
let starts = 0;

export function recordStart(daemon: LoggedDaemon): void {
  latestStarts.set(daemon, ++starts);
}

export function forgetDaemons(): void {
  latestStarts.clear();
}

/**
 * Begins to watch the daemons that run now or start later.
 * @returns a function that formats the ends of their logs; blank if there was no daemon
 */
export function watchDaemons(): () => string {
  const startsBefore = starts;
  const running = [...latestStarts.keys()].filter((daemon) => daemon.isRunning);
  return () =>
    [...latestStarts]
      .filter(([daemon, start]) => start > startsBefore || running.includes(daemon))
      .slice(-MAX_DAEMONS)
      .map(([daemon]) => formatLog(daemon))
      .join("\n");
}

function formatLog({ dataDir, output }: LoggedDaemon): string {
  const omitted = Math.max(0, output.length - MAX_LOG_CHARACTERS);
  const note = omitted === 0 ? "" : `, without its first ${omitted} characters`;
  return `--- log of the daemon in ${dataDir}${note}\n${output.slice(omitted)}`;
}
