/**
 * Stores each job's log on the nodes that worked on it. The log is limited in size, and readers
 * receive new lines at once. Lines are numbered by their time, so that the lines of several nodes
 * can be merged. They are flushed when their job has ended, because a flush for each line would
 * slow down builds.
 */
import { CLUSTER, LIMITS, errorText, isActiveJob, timestampNow } from "../../../domain/index.ts";
import type {
  Catalog,
  Clock,
  JobInfo,
  JobLogLine,
  JobLogPage,
  LocalTable,
  LocalWrite,
  Log,
} from "../../../domain/index.ts";
import type { EventHub } from "../records/events.ts";
import { logKeepers } from "./job-record.ts";

export interface LogRange {
  /** Sequence of a line. */
  readonly after?: number;
  readonly limit?: number;
  /** Only that many of the newest lines, in place of `limit`. */
  readonly last?: number;
}

export interface JobLog {
  append(
    jobId: string,
    level: JobLogLine["level"],
    message: string,
    step?: JobLogLine["step"],
  ): void;
  /** Numbers new lines after that time, even if this node's clock is behind. */
  startAt(jobId: string, milliseconds: number): void;
  read(jobId: string, options?: LogRange): Promise<JobLogLine[]>;
  /** Resolves when everything that was appended is stored: to that job's log, or to any log. */
  flush(jobId?: string): Promise<void>;
  /**
   * Deletes the lines of jobs whose records are gone, whichever node deleted them. A record may
   * arrive after its first log line, so a record counts as gone only if it was missing at the
   * previous call, too.
   */
  dropForgotten(): Promise<void>;
}

const key = (jobId: string, sequence: number): string =>
  `${jobId}/${String(sequence).padStart(15, "0")}`;

/** Allows for several lines per millisecond. The number has 15 digits until the year 5138. */
const numberAt = (milliseconds: number): number => Math.max(1, Math.floor(milliseconds) * 100);

const DROPPED_LINES = `the beginning of the log is gone: a job keeps its last ${LIMITS.jobLogLines} lines`;
const CUT_MARK = " [line cut]";

const CONTROL = /\u001b\[[0-9;?]*[A-Za-z]|[\u0000-\u0008\u000b-\u001f\u007f]/g;

/** Returns the jobs that have lines here, with one lookup per job instead of one per line. */
async function jobsIn(table: LocalTable): Promise<Set<string>> {
  const jobs = new Set<string>();
  let after = {};
  for (;;) {
    let jobId: string | undefined;
    for await (const [row] of table.range({ limit: 1, ...after })) {
      jobId = row.slice(0, row.lastIndexOf("/"));
    }
    if (jobId === undefined) return jobs;
    jobs.add(jobId);
    after = { after: `${jobId}/~` };
  }
}

/** The oldest line that stays becomes a notice, which every reader of the log then gets. */
async function dropOldestLine(table: LocalTable, jobId: string): Promise<LocalWrite[]> {
  const writes: LocalWrite[] = [];
  for await (const [key, line] of table.range({ prefix: `${jobId}/`, limit: 2 })) {
    const { sequence, at } = line as JobLogLine;
    const notice: JobLogLine = { sequence, at, level: "warn", message: DROPPED_LINES };
    writes.push({ table: "job-log", key, ...(writes.length > 0 && { value: notice }) });
  }
  return writes;
}

const cutLine = (text: string): string =>
  text.length <= LIMITS.jobLogLineBytes
    ? text
    : text.slice(0, LIMITS.jobLogLineBytes - CUT_MARK.length) + CUT_MARK;

export function createJobLog(catalog: Catalog, hub: EventHub, clock: Clock, log: Log): JobLog {
  const table = catalog.table("job-log");
  const sequences = new Map<string, Promise<{ next: number; lines: number }>>();
  /** The last write of each job. Jobs write in parallel, so that no job's output delays another. */
  const writing = new Map<string, Promise<void>>();
  /** Jobs with lines here: those of this run, and earlier ones after the disk was read. */
  const jobs = new Set<string>();
  let isScanned = false;
  let missing: ReadonlySet<string> = new Set();

  const enqueue = (jobId: string, write: () => Promise<void>): Promise<void> => {
    const written = (writing.get(jobId) ?? Promise.resolve()).then(write);
    const forget = (): void => {
      if (writing.get(jobId) === ended) writing.delete(jobId);
    };
    const ended = written.then(forget, forget);
    writing.set(jobId, ended);
    return written;
  };

  const loadCounter = (jobId: string) => {
    const known = sequences.get(jobId);
    if (known !== undefined) return known;
    const loaded = (async () => {
      const counter = { next: 1, lines: 0 };
      for await (const [row] of table.range({ prefix: `${jobId}/` })) {
        counter.next = Number(row.slice(jobId.length + 1)) + 1;
        counter.lines++;
      }
      return counter;
    })();
    sequences.set(jobId, loaded);
    // The catalog can't be read while it is reopened. The next line tries again.
    loaded.catch(() => sequences.delete(jobId));
    return loaded;
  };

  const store = async (jobId: string, line: Omit<JobLogLine, "sequence">): Promise<void> => {
    const counter = await loadCounter(jobId);
    const sequence = Math.max(counter.next, numberAt(Date.parse(line.at)));
    counter.next = sequence + 1;
    const full = { sequence, ...line };
    const local: LocalWrite[] = [{ table: "job-log", key: key(jobId, sequence), value: full }];
    if (counter.lines < LIMITS.jobLogLines) counter.lines++;
    else local.push(...(await dropOldestLine(table, jobId)));
    jobs.add(jobId);
    await catalog.merge([], { local, sync: false });
    hub.publish("job-log", jobId, full);
  };

  const remove = (jobId: string): Promise<void> =>
    enqueue(jobId, async () => {
      const local: LocalWrite[] = [];
      for await (const [key] of table.range({ prefix: `${jobId}/` })) {
        local.push({ table: "job-log", key });
      }
      await catalog.merge([], { local, sync: false });
      sequences.delete(jobId);
      jobs.delete(jobId);
    });

  const flushIfEnded = (jobId: string): void => {
    const job = catalog.get(CLUSTER, "job", jobId)?.value;
    if (job === undefined || isActiveJob(job)) return;
    enqueue(jobId, () => catalog.merge([]).then(() => undefined)).catch((error: unknown) =>
      log.warn("job log not flushed", { job_id: jobId, err: error }),
    );
  };
  catalog.subscribe(({ kind, id }) => {
    if (kind === "job" && (jobs.has(id) || writing.has(id))) flushIfEnded(id);
  });

  return {
    append(jobId, level, message, step) {
      const text = cutLine(message.replaceAll(CONTROL, "").trimEnd());
      if (text === "") return;
      const at = timestampNow(clock);
      enqueue(jobId, () => store(jobId, { at, level, message: text, ...(step && { step }) })).catch(
        (error: unknown) => log.warn("job log line lost", { job_id: jobId, err: error }),
      );
      flushIfEnded(jobId);
    },
    startAt(jobId, milliseconds) {
      enqueue(jobId, async () => {
        const counter = await loadCounter(jobId);
        counter.next = Math.max(counter.next, numberAt(milliseconds + 1));
      }).catch((error: unknown) => log.warn("job log not read", { job_id: jobId, err: error }));
    },
    async read(jobId, options = {}) {
      await writing.get(jobId);
      const lines: JobLogLine[] = [];
      const after = options.after === undefined ? undefined : key(jobId, options.after);
      const rows = table.range({
        prefix: `${jobId}/`,
        limit: options.last ?? options.limit ?? LIMITS.jobLogLines,
        reverse: options.last !== undefined,
        ...(after === undefined ? {} : { after }),
      });
      for await (const [, value] of rows) lines.push(value as JobLogLine);
      return options.last === undefined ? lines : lines.reverse();
    },
    async flush(jobId) {
      await (jobId === undefined ? Promise.all(writing.values()) : writing.get(jobId));
    },
    async dropForgotten() {
      if (!isScanned) for (const jobId of await jobsIn(table)) jobs.add(jobId);
      isScanned = true;
      const gone = [...jobs].filter((id) => catalog.get(CLUSTER, "job", id)?.value === undefined);
      for (const jobId of gone) if (missing.has(jobId)) await remove(jobId);
      missing = new Set(gone);
    },
  };
}

/** Sequence of the last line that was read, by node. */
export type ReadTo = ReadonlyMap<string, number>;

/** Encoded like a query string, because a node's name may contain any character. */
export const readToText = (readTo: ReadTo): string =>
  new URLSearchParams(
    [...readTo].map(([node, to]): [string, string] => [node, `${to}`]),
  ).toString();

/** Ignores invalid sequences. That node's lines are then read from the beginning. */
export const parseReadTo = (text: string): Map<string, number> =>
  new Map(
    [...new URLSearchParams(text)].flatMap(([node, to]) =>
      /^\d{1,15}$/.test(to) ? [[node, Number(to)] as const] : [],
    ),
  );

/**
 * Reads a job's lines from all nodes that keep them (the node that received the request and those
 * that worked on the job), or only from the given node.
 */
export async function readClusterLog(
  deps: {
    readonly self: string;
    readonly jobLog: Pick<JobLog, "read">;
    /** @throws AppError peer_unreachable */
    readonly fetchLines: (
      nodeId: string,
      jobId: string,
      range: LogRange,
    ) => Promise<readonly JobLogLine[]>;
  },
  job: Pick<JobInfo, "job_id" | "submitted_to">,
  options: {
    readonly after?: string;
    readonly limit?: number;
    readonly last?: number;
    readonly node?: string;
  },
): Promise<JobLogPage> {
  const { after = "", limit = LIMITS.jobLogLines, last, node } = options;
  const nodeIds = node === undefined ? logKeepers(job, deps.self) : [node];
  const readTo = /^\d+$/.test(after)
    ? new Map(nodeIds.map((nodeId) => [nodeId, Number(after)]))
    : parseReadTo(after);
  const responses = await Promise.allSettled(
    nodeIds.map(async (nodeId) => {
      const range = last === undefined ? { after: readTo.get(nodeId) ?? 0, limit } : { last };
      const lines = await (nodeId === deps.self
        ? deps.jobLog.read(job.job_id, range)
        : deps.fetchLines(nodeId, job.job_id, range));
      return lines.map((line) => ({ nodeId, line }));
    }),
  );
  const items = responses
    .flatMap((response) => (response.status === "fulfilled" ? response.value : []))
    .sort((a, b) => a.line.sequence - b.line.sequence)
    .slice(...(last === undefined ? [0, limit] : [-last]));
  for (const { nodeId, line } of items) readTo.set(nodeId, line.sequence);
  return {
    items: items.map(({ line }) => line),
    read_to: readToText(readTo),
    unanswered: responses.flatMap((response, at) =>
      response.status === "fulfilled"
        ? []
        : [{ node_id: nodeIds[at] ?? "", reason: errorText(response.reason) }],
    ),
  };
}
