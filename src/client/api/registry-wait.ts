/** Waits while a registry limits the requests of the daemon, and tells the user of any wait. */
import { describeRegistryWait, readRateLimit } from "../../domain/core.ts";
import type { Clock, JobInfo, RegistryWait } from "../../domain/index.ts";
import type { CliIo } from "./io.ts";
import type { CallOptions } from "./route-types.ts";
import { CLEAR_LINE } from "./plain-text.ts";

/** Least time between two notices about one registry, or with one reason. */
const NOTICE_MS = 60_000;

interface Waiting {
  readonly clock: Pick<Clock, "sleep">;
  readonly signal: AbortSignal;
  readonly onWait: (wait: RegistryWait) => void;
}

/**
 * Repeats a request that looks an image up, each time that the daemon's pause for the registry has
 * ended. The daemon responds at the start of a pause, so that the user learns of it.
 * @throws the request's other errors; the signal's reason
 */
export async function awaitRegistry<T>(
  { clock, signal, onWait }: Waiting,
  request: (options: CallOptions) => Promise<T>,
): Promise<T> {
  for (;;) {
    try {
      return await request({ headers: { prefer: "wait=0" }, silenceMs: 0, signal });
    } catch (error) {
      const limit = readRateLimit(error);
      if (limit === undefined) throw error;
      onWait(limit.wait);
      await clock.sleep(limit.ms, { signal });
    }
  }
}

/** A registry's limit, or any other wait of a job. */
export type Wait = RegistryWait | { readonly reason: string; readonly message: string };

export const findWait = ({ registry_wait, waiting_for, note }: JobInfo): Wait | undefined =>
  registry_wait ?? (waiting_for === undefined ? undefined : { reason: waiting_for, message: note });

/** Returns a function that describes a wait when it begins, and rarely after that. */
export function createWaitNotice(
  clock: Pick<Clock, "monotonic">,
  say: (text: string) => void,
): (wait: Wait) => void {
  const said = new Map<string, { atMs: number; text: string }>();
  return (wait) => {
    const [subject, text] =
      "registry" in wait
        ? [wait.registry, describeRegistryWait(wait)]
        : [wait.reason, wait.message];
    const last = said.get(subject);
    const atMs = clock.monotonic();
    if (last && (last.text === text || atMs - last.atMs < NOTICE_MS)) return;
    said.set(subject, { atMs, text });
    say(text);
  };
}

/** Prints such notices to standard error. */
export const createWaitPrinter = (io: CliIo): ((wait: Wait) => void) =>
  createWaitNotice(io.clock, (text) => io.err([io.isTty ? CLEAR_LINE : "", `${text}\n`]));
