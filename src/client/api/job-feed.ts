/** Follows many jobs through one stream of the daemon's events, and polls while there is none. */
import { createParser } from "eventsource-parser";
import { AppError, isActiveJob } from "../../domain/core.ts";
import type { ChangeEvent, Clock, JobInfo } from "../../domain/index.ts";
import type { Client } from "./client.ts";

/** Pause before the stream is opened again. */
const RECONNECT_MS = 1_000;
/** Two pings may be missed before a silent stream is replaced. */
const SILENCE_MS = 35_000;

interface Follower {
  /** Takes the new fields of the job's record or of its progress. */
  change(fields: Partial<JobInfo>): void;
  /** Requests the job's whole state, because events may have been missed. */
  refresh(): void;
  fail(error: unknown): void;
}

export class JobFeed {
  readonly #client: Client;
  readonly #signal: AbortSignal;
  readonly #followers = new Map<Follower, string>();

  /** @param signal ends the stream, and all waits with its reason */
  constructor(client: Client, clock: Pick<Clock, "sleep">, signal: AbortSignal) {
    this.#client = client;
    this.#signal = signal;
    signal.addEventListener("abort", () => {
      for (const follower of this.#followers.keys()) follower.fail(signal.reason);
    });
    void this.#keepReading(clock);
  }

  /**
   * Resolves with the ended job.
   * @throws AppError job_not_found, daemon_unreachable, and other errors of a request for the job
   */
  async follow(jobId: string, onJob: (job: JobInfo) => void): Promise<JobInfo> {
    const signal = this.#signal;
    let follower: Follower | undefined;
    try {
      return await new Promise<JobInfo>((resolve, fail) => {
        let job: JobInfo | undefined;
        /** Events since the last request was sent. They are newer than its response, or equal. */
        let changes: Partial<JobInfo> = {};
        const show = (state: JobInfo) => {
          job = state;
          if (!isActiveJob(state)) resolve(state);
          else if (follower && this.#followers.has(follower)) onJob(state);
        };
        follower = {
          fail,
          change(fields) {
            changes = { ...changes, ...fields };
            if (job !== undefined) show({ ...job, ...fields });
          },
          refresh: () => {
            changes = {};
            this.#client
              .call("GET /v1/jobs/{id}", { params: { id: jobId }, signal })
              .then((found) => show(isActiveJob(found) ? { ...found, ...changes } : found), fail);
          },
        };
        this.#followers.set(follower, jobId);
        follower.refresh();
      });
    } finally {
      if (follower !== undefined) this.#followers.delete(follower);
    }
  }

  async #keepReading(clock: Pick<Clock, "sleep">): Promise<void> {
    const signal = this.#signal;
    while (!signal.aborted) {
      // The requests for the jobs report why the stream has ended.
      await this.#read().catch(() => undefined);
      this.#refreshAll();
      await clock.sleep(RECONNECT_MS, { signal }).catch(() => undefined);
    }
  }

  async #read(): Promise<void> {
    const response = await this.#client.stream("GET /v1/events", {
      query: { types: "job,job-progress" },
      headers: { accept: "text/event-stream" },
      signal: this.#signal,
      silenceMs: SILENCE_MS,
    });
    const parser = createParser({
      onEvent: ({ event, data }) =>
        event === "hello" ? this.#refreshAll() : this.#dispatch(JSON.parse(data) as ChangeEvent),
    });
    for await (const text of response.setEncoding("utf8")) parser.feed(text as string);
  }

  #refreshAll(): void {
    for (const follower of this.#followers.keys()) follower.refresh();
  }

  #dispatch({ type, subject, data }: ChangeEvent): void {
    for (const [follower, jobId] of this.#followers) {
      if (jobId !== subject) continue;
      if (data["deleted"] !== true)
        follower.change(
          type === "job" ? data : { waiting_for: undefined, registry_wait: undefined, ...data },
        );
      else if (type === "job")
        follower.fail(new AppError("job_not_found", `job ${jobId} was deleted`));
    }
  }
}
