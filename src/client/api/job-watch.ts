/**
 * Follows a job to its end: by events, by polling when there is no event stream, and across short
 * outages of the daemon.
 */
import { createParser, type EventSourceMessage } from "eventsource-parser";
import {
  AppError,
  IMAGE_JOB_PHASES,
  isActiveJob,
  isAppError,
  phaseOrdinal,
  reachedPercent,
} from "../../domain/core.ts";
import type { JobInfo, JobLogLine } from "../../domain/index.ts";
import type { Client } from "./client.ts";
import type { CliIo } from "./io.ts";
import { plain, type Output } from "./plain-text.ts";

export interface WatchHandlers {
  onJob(job: JobInfo): void;
  onLog?(line: JobLogLine): void;
  /** Called once for each outage of the daemon. */
  onTrouble?(error: unknown): void;
}

export interface WatchOptions {
  readonly signal: AbortSignal;
  /** Pause between polls, in milliseconds. */
  readonly intervalMs: number;
  /** An outage longer than this ends the watch. */
  readonly maxOutageMs?: number;
}

const MAX_OUTAGE_MS = 120_000;
/** Two pings may be missed before a silent stream is replaced. */
const SILENCE_MS = 35_000;

/**
 * Resolves with the ended job.
 * @throws AppError job_not_found and others that waiting does not cure, daemon_unreachable after
 * `maxOutageMs`; the signal's reason when it aborts
 */
export async function watchJob(
  client: Client,
  io: CliIo,
  jobId: string,
  handlers: WatchHandlers,
  options: WatchOptions,
): Promise<JobInfo> {
  const maxOutageMs = options.maxOutageMs ?? MAX_OUTAGE_MS;
  let lastEventId: string | undefined;
  let awaySince: number | undefined;
  const seen = (job: JobInfo): JobInfo => {
    awaySince = undefined;
    handlers.onJob(job);
    return job;
  };
  for (;;) {
    try {
      const ended = await readEvents(client, jobId, lastEventId, options.signal, {
        id: (id) => (lastEventId = id),
        job: seen,
        log: (line) => handlers.onLog?.(line),
      });
      if (ended !== undefined) return ended;
      // The stream ended early or could not be opened: poll once, then try again.
      const job = seen(
        await client.call("GET /v1/jobs/{id}", { params: { id: jobId }, signal: options.signal }),
      );
      if (!isActiveJob(job)) return job;
    } catch (error) {
      options.signal.throwIfAborted();
      if (!isTransient(error)) throw error;
      const now = io.clock.monotonic();
      if (awaySince === undefined) handlers.onTrouble?.(error);
      awaySince ??= now;
      if (now - awaySince > maxOutageMs) throw error;
    }
    await io.clock.sleep(options.intervalMs, { signal: options.signal });
  }
}

const isTransient = (error: unknown): boolean =>
  !isAppError(error) || error.code === "daemon_unreachable" || error.row.retryable;

interface Sinks {
  id(id: string): void;
  job(job: JobInfo): unknown;
  log(line: JobLogLine): void;
}

/**
 * Reads one event stream.
 * @returns the ended job; undefined when the stream ended earlier, or when the daemon already
 * serves as many streams as it may
 */
async function readEvents(
  client: Client,
  jobId: string,
  after: string | undefined,
  signal: AbortSignal,
  sinks: Sinks,
): Promise<JobInfo | undefined> {
  let ended: JobInfo | undefined;
  const parser = createParser({
    onEvent: (message: EventSourceMessage) => {
      if (message.id !== undefined) sinks.id(message.id);
      const data = JSON.parse(message.data) as unknown;
      if (message.event === "log") return sinks.log(data as JobLogLine);
      const job = data as JobInfo & { deleted?: boolean };
      if (job.deleted === true) throw new AppError("job_not_found", `job ${jobId} was deleted`);
      if (message.event === "end") ended = job;
      sinks.job(job);
    },
  });
  try {
    const response = await client.stream("GET /v1/jobs/{id}/events", {
      params: { id: jobId },
      headers: {
        accept: "text/event-stream",
        ...(after === undefined ? {} : { "last-event-id": after }),
      },
      signal,
      silenceMs: SILENCE_MS,
    });
    const decoder = new TextDecoder();
    for await (const chunk of response) {
      parser.feed(decoder.decode(chunk as Uint8Array, { stream: true }));
      if (ended !== undefined) break;
    }
  } catch (error) {
    if (isAppError(error, "too_many_requests")) return undefined;
    // A broken stream is not yet an outage: the next poll decides.
    if (isAppError(error) || signal.aborted) throw error;
  }
  return ended;
}

/** `[n/9] PHASE progress=..% …`, in the Go package's format, which scripts may read. */
export function progressLine(job: JobInfo): string {
  return (
    `${phaseText(job)} progress=${Math.floor(reachedPercent(job))}%` +
    ` template_id=${job.template_id} job_id=${job.job_id} distribution=${distribution(job)}`
  );
}

export const distribution = (job: JobInfo): string =>
  `${job.ready_node_count}/${job.expected_node_count} ready, ${job.failed_node_count} failed`;

export const phaseText = (job: JobInfo): string =>
  `[${phaseOrdinal(job) || "?"}/${IMAGE_JOB_PHASES.length}] ${job.phase}`;

const BAR = 24;

/**
 * One line of at most `columns` characters, to be drawn in place.
 * @param label replaces the job's phase and note
 */
export function progressBar(job: JobInfo, columns: number, color: boolean, label?: string): Output {
  const done = Math.round((Math.min(100, Math.max(0, reachedPercent(job))) / 100) * BAR);
  const filled = "█".repeat(done);
  const bar = color ? [{ control: "\u001b[36m" }, filled, { control: "\u001b[0m" }] : filled;
  const percent = `${Math.floor(reachedPercent(job))}%`.padStart(4);
  const head = phaseText(job);
  const width = Math.max(0, columns - BAR - 6 - 1);
  const text = plain(label ?? (job.note === "" ? head : `${head} ${job.note}`)).slice(0, width);
  return [bar, `${"░".repeat(BAR - done)} ${percent} ${text}`];
}
