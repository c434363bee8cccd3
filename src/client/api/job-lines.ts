/** Reads a job's log, which is spread over all nodes that have worked on it, while it grows. */
import { LIMITS } from "../../domain/core.ts";
import type { JobInfo, JobLogLine, JobLogPage } from "../../domain/index.ts";
import type { Client } from "./client.ts";
import type { CliIo } from "./io.ts";
import { watchJob } from "./job-watch.ts";

export interface LogReading {
  readonly jobId: string;
  /** Only the part that this node keeps. */
  readonly node?: string | undefined;
  readonly print: (line: JobLogLine) => void;
  /** Gets each state of the job while the log is followed. */
  readonly onJob?: (job: JobInfo) => void;
}

/**
 * Returns a function that prints the lines added since its last call, and names each node that does
 * not respond, once.
 */
export function logReader(io: CliIo, client: Client, { jobId, node, print }: LogReading) {
  let after: string | undefined;
  const silent = new Set<string>();
  return async (): Promise<void> => {
    let page: JobLogPage;
    do {
      page = await client.call("GET /v1/jobs/{id}/log", {
        params: { id: jobId },
        query: { after, node },
      });
      page.items.forEach(print);
      after = page.read_to;
    } while (page.items.length >= LIMITS.jobLogLines);
    for (const { node_id, reason } of page.unanswered) {
      if (silent.has(node_id)) continue;
      silent.add(node_id);
      io.err(`warning: ${node_id} holds a part of this log and does not respond: ${reason}\n`);
    }
  };
}

/** Prints the whole log until the job ends, and returns the ended job. */
export async function followLog(
  io: CliIo,
  client: Client,
  reading: LogReading,
  onTrouble?: (error: unknown) => void,
): Promise<JobInfo> {
  const more = logReader(io, client, reading);
  await more();
  // The lines may be on another node: a log event here only means that there may be more.
  let current: Promise<void> = Promise.resolve();
  let isScheduled = false;
  const scheduleRead = (): void => {
    if (isScheduled) return;
    isScheduled = true;
    current = current
      .then(() => {
        isScheduled = false;
        return more();
      })
      // The watch reports outages, and the last reading throws.
      .catch(() => undefined);
  };
  const handlers = {
    onJob(job: JobInfo) {
      reading.onJob?.(job);
      scheduleRead();
    },
    onLog: scheduleRead,
    ...(onTrouble === undefined ? {} : { onTrouble }),
  };
  const options = { signal: io.interrupted, intervalMs: 2_000 };
  const ended = await watchJob(client, io, reading.jobId, handlers, options);
  await current;
  await more();
  return ended;
}
