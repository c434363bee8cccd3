/**
 * Implements the service manager's notification protocol (sd_notify(3)) with the `systemd-notify`
 * program, because Node.js has no Unix datagram sockets. Does nothing when NOTIFY_SOCKET is not
 * set.
 */
import { execa } from "execa";
import type { Clock, Log } from "../../domain/index.ts";

export interface Notifier {
  ready(status: string): Promise<void>;
  status(text: string): Promise<void>;
  stopping(): Promise<void>;
  /** Asks for more time to stop, because the work makes progress. */
  extendStop(): Promise<void>;
  reloading(): Promise<void>;
  /** Feeds the watchdog at the interval it requires while `alive` returns true. */
  watch(alive: () => boolean): () => void;
}

const NOTIFY_TIMEOUT_MS = 5_000;
/** Enough to save a few large guests to a slow disk. */
const EXTENSION_MS = 5 * 60_000;

export function createNotifier(
  environment: Readonly<Record<string, string | undefined>>,
  clock: Clock,
  log: Log,
): Notifier {
  const socket = environment["NOTIFY_SOCKET"];
  const watchdogMs = Number(environment["WATCHDOG_USEC"] ?? 0) / 1_000;
  const send = async (...words: string[]): Promise<void> => {
    if (socket === undefined) return;
    const sent = await execa("systemd-notify", words, {
      env: { NOTIFY_SOCKET: socket, PATH: environment["PATH"] ?? "/usr/bin:/bin" },
      extendEnv: false,
      timeout: NOTIFY_TIMEOUT_MS,
      reject: false,
    });
    if (sent.failed) log.warn("systemd-notify failed", { words, output: sent.stderr });
  };
  return {
    ready: (status) => send("--ready", `--status=${status}`),
    status: (text) => send(`--status=${text}`),
    stopping: () => send("STOPPING=1"),
    extendStop: () => send(`EXTEND_TIMEOUT_USEC=${EXTENSION_MS * 1_000}`),
    reloading: () => send("RELOADING=1"),
    watch(alive) {
      if (socket === undefined || !(watchdogMs > 0)) return () => undefined;
      let stopped = false;
      let due = clock.monotonic();
      let timer: { cancel(): void } | undefined;
      const beat = () => {
        // After a stall of the event loop the timer fires late. Do not report health then, but
        // check again soon: one slow moment is not a hang.
        const late = clock.monotonic() - due > watchdogMs / 3;
        const isFed = !late && alive();
        const pause = isFed ? watchdogMs / 3 : watchdogMs / 12;
        void (isFed ? send("WATCHDOG=1") : Promise.resolve()).finally(() => {
          if (stopped) return;
          due = clock.monotonic() + pause;
          timer = clock.after(pause, beat);
        });
      };
      beat();
      return () => {
        stopped = true;
        timer?.cancel();
      };
    },
  };
}
