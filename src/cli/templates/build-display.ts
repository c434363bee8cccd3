/** Shows a running build on standard error. */
import type { JobInfo, JobLogLine } from "../../domain/index.ts";
import { wantsColor, type CliIo } from "../../client/api/io.ts";
import { progressBar } from "../../client/api/job-watch.ts";
import type { BuildProgress } from "../../client/dockerfile/progress.ts";
import { CLEAR_LINE } from "../../client/api/plain-text.ts";

export interface BuildDisplay {
  /** Whether the output of steps stays visible. */
  readonly keepsOutput: boolean;
  onLine(line: JobLogLine): void;
  onJob(job: JobInfo): void;
  /** Call this before anything else is printed. */
  clear(): void;
}

const ignore = (): void => undefined;

export const SILENT_DISPLAY: BuildDisplay = {
  keepsOutput: false,
  onLine: ignore,
  onJob: ignore,
  clear: ignore,
};

/** Prints every line, for logs of CI. */
export const plainDisplay = (io: CliIo, progress: BuildProgress): BuildDisplay => ({
  ...SILENT_DISPLAY,
  keepsOutput: true,
  onLine(line) {
    for (const text of progress.read(line)) io.err(`${text}\n`);
  },
});

/** Keeps the steps and warnings. Below them, one line has the bar and the latest output. */
export function terminalDisplay(io: CliIo, progress: BuildProgress, first: JobInfo): BuildDisplay {
  let job = first;
  let latest = "";
  const draw = () =>
    io.err([CLEAR_LINE, progressBar(job, io.columns || 80, wantsColor(io), latest || undefined)]);
  return {
    keepsOutput: false,
    onLine(line) {
      const isKept = line.step !== undefined || line.level === "warn";
      for (const text of line.level === "debug" ? [] : progress.read(line)) {
        if (isKept) io.err([CLEAR_LINE, `${text}\n`]);
        // Wide characters and tabs would make the line wrap.
        latest = isKept ? "" : text.replaceAll(/[^ -~]+/g, " ");
      }
      draw();
    },
    onJob(now) {
      job = now;
      draw();
    },
    clear: () => io.err(CLEAR_LINE),
  };
}
