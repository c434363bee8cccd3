import type { CliTerminal } from "./io.ts";

/** The process's own terminal. */
export const openTerminal = (): CliTerminal => ({
  size: () => ({ columns: process.stdout.columns || 80, rows: process.stdout.rows || 24 }),
  onResize(call) {
    process.on("SIGWINCH", call);
    return () => process.off("SIGWINCH", call);
  },
  raw() {
    process.stdin.setRawMode(true);
    return () => process.stdin.setRawMode(false);
  },
});
