import type { CliTerminal } from "../../client/api/io.ts";
import { signalNumber } from "../../client/sandboxes/signal-number.ts";

const CAUGHT = ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGUSR1", "SIGUSR2"] as const;

/** See `CliIo.catchSignals`. */
export function catchSignals(listener: (signal: number) => void): () => void {
  // macOS has other numbers than the guest.
  const onSignal = (name: NodeJS.Signals) => listener(signalNumber(name));
  for (const name of CAUGHT) process.on(name, onSignal);
  return () => CAUGHT.forEach((name) => process.off(name, onSignal));
}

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
