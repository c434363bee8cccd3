import type { Log } from "../../domain/index.ts";

/** Discards everything: for commands that run the daemon's code and print their own output. */
export const SILENT_LOG: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => SILENT_LOG,
};
