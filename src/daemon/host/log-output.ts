/**
 * Writes log lines to a file, a pipe, a terminal or the journal. Any of them may fail or block; the
 * daemon never waits for them. Lines that cannot be written now are buffered up to a limit and
 * retried. Further lines are dropped and counted, and the count is logged once the buffer is
 * written.
 */
import { constants, fstatSync, openSync, writeSync } from "node:fs";
import { backoffMs, errorText, type Clock } from "../../domain/index.ts";

/**
 * About a thousand lines. When the buffer is full, new lines are dropped: those that led to the
 * failure are worth more.
 */
const MAX_BUFFERED_BYTES = 256 * 1024;
const BACKOFF = { firstMs: 10, maxMs: 1_000 };
/** Retries when the process exits, in case the reader is only slow. */
const LAST_RETRIES = 50;

export interface LogOutput {
  /** Never throws, never waits. */
  write(line: string): void;
  /** Tries a last time to write the buffered lines, just before the process ends. */
  flush(): void;
  /** Number of lines dropped since the start. */
  lostLines(): number;
}

export interface LogOutputDeps {
  /** Writes as many bytes as possible without blocking, and returns their number. */
  readonly sink: (bytes: Uint8Array) => number;
  readonly clock: Pick<Clock, "after">;
  /** Called after each gap, once writing works again. */
  readonly onLost: (lines: number, reason: string) => void;
}

/**
 * Reports whether the reader is only behind. No other failure would clear before the process exits.
 */
const isSlow = (error: unknown): boolean =>
  error instanceof Error && "code" in error && error.code === "EAGAIN";

export function createLogOutput({ sink, clock, onLost }: LogOutputDeps): LogOutput {
  let buffered: Uint8Array[] = [];
  let bufferedBytes = 0;
  let retry: { cancel(): void } | undefined;
  let failure: unknown;
  /** Lines dropped in the present gap, which ends when the buffer is written. */
  let missing = 0;
  let lost = 0;

  /** Writes buffered lines. Returns false when some are left. */
  const drain = (): boolean => {
    let done = 0;
    try {
      for (; done < buffered.length; done++) {
        let rest = buffered[done] as Uint8Array;
        while (rest.length > 0) {
          const written = sink(rest);
          if (written === 0) throw new Error("no byte was accepted");
          bufferedBytes -= written;
          // Continue a partly written line where it stopped.
          buffered[done] = rest = rest.subarray(written);
        }
      }
    } catch (error) {
      failure = error;
    }
    buffered = buffered.slice(done);
    return buffered.length === 0;
  };
  const work = (attempt = 1): void => {
    retry = undefined;
    if (!drain()) {
      retry = clock.after(backoffMs(BACKOFF, attempt), () => work(attempt + 1));
    } else if (missing > 0) {
      const lines = missing;
      missing = 0;
      onLost(lines, errorText(failure));
    }
  };

  return {
    write(line) {
      const bytes = Buffer.from(line);
      if (missing > 0 || (bufferedBytes > 0 && bufferedBytes + bytes.length > MAX_BUFFERED_BYTES)) {
        missing++;
        lost++;
        return;
      }
      buffered.push(bytes);
      bufferedBytes += bytes.length;
      if (retry === undefined) work();
    },
    flush() {
      const pause = new Int32Array(new SharedArrayBuffer(4));
      for (let left = LAST_RETRIES; buffered.length > 0 && left > 0; left--) {
        retry?.cancel();
        work();
        if (buffered.length > 0 && !isSlow(failure)) return;
        if (buffered.length > 0) Atomics.wait(pause, 0, 0, BACKOFF.firstMs);
      }
    },
    lostLines: () => lost,
  };
}

/**
 * Writes to a standard stream of this process without ever blocking. Pipes and terminals are
 * reopened for that, because O_NONBLOCK on the inherited descriptor would also affect other
 * processes that share it.
 */
export function standardSink(fd: 1 | 2): (bytes: Uint8Array) => number {
  let own: number | undefined;
  return (bytes) => writeSync((own ??= openAnew(fd)), bytes);
}

function openAnew(fd: number): number {
  const found = fstatSync(fd);
  // Files never block. Sockets cannot be reopened, and Node.js has already set their mode.
  if (!found.isFIFO() && !found.isCharacterDevice()) return fd;
  const { O_WRONLY, O_APPEND, O_NONBLOCK, O_NOCTTY } = constants;
  try {
    return openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_APPEND | O_NONBLOCK | O_NOCTTY);
  } catch (error) {
    // The pipe has no reader, or the terminal is gone. Either may come back, so try again later.
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENXIO" || code === "EIO") throw error;
    // The stream belongs to another user, or /proc is missing: use the descriptor as inherited.
    return fd;
  }
}
