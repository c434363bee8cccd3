/** Waits while a registry limits the requests of the daemon, and tells the user. */
import { describeRegistryWait, readRateLimit } from "../../domain/core.ts";
import type { Clock, RegistryWait } from "../../domain/index.ts";
import type { CliIo } from "./io.ts";
import { CLEAR_LINE } from "./job-watch.ts";
import { plain } from "./plain-text.ts";
import type { CallOptions } from "./route-types.ts";

/** Least time between two notices about one registry. */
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

/** Returns a function that describes a wait when it begins, and rarely after that. */
export function createWaitNotice(
  clock: Pick<Clock, "monotonic">,
  say: (text: string) => void,
): (wait: RegistryWait) => void {
  const said = new Map<string, { atMs: number; retryAt: string }>();
  return (wait) => {
    const last = said.get(wait.registry);
    const atMs = clock.monotonic();
    if (last && (last.retryAt === wait.retry_at || atMs - last.atMs < NOTICE_MS)) return;
    said.set(wait.registry, { atMs, retryAt: wait.retry_at });
    say(plain(describeRegistryWait(wait)));
  };
}

/** Prints such notices to standard error. */
export const createWaitPrinter = (io: CliIo): ((wait: RegistryWait) => void) =>
  createWaitNotice(io.clock, (text) => io.err(`${io.isTty ? CLEAR_LINE : ""}${text}\n`));
