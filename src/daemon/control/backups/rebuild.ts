/**
 * Puts restored templates into service by ordinary redo jobs, a few at a time. The list is a row of
 * this node, so the work continues after a restart.
 */
import {
  FETCHED_FROM_BUCKET,
  awaitsRestore,
  errorText,
  isActiveJob,
  isAppError,
  isInService,
  type Catalog,
  type Clock,
  type Log,
  type RestoreProgress,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { jobEnd } from "../jobs/job-end.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { listReplicas, type Records } from "../records/records.ts";

export interface RebuilderDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly clock: Clock;
  readonly log: Log;
  /** Starts a redo, and returns the id of its job. */
  readonly redo: (templateId: string) => Promise<string>;
}

/** Row with the ids of the last restore. */
const ROW = "restored-templates";
const AT_ONCE = 4;
const RETRY_MS = 2_000;
const POLL_MS = 60_000;

export class Rebuilder {
  readonly #deps: RebuilderDeps;
  readonly #stop = new AbortController();
  #work: Promise<void> = Promise.resolve();

  constructor(deps: RebuilderDeps) {
    this.#deps = deps;
  }

  /** Queues these templates, besides those still pending from an earlier restore. */
  async begin(ids: readonly string[]): Promise<void> {
    const all = new Set([...(await this.#pending()), ...ids]);
    await this.#deps.catalog.table("setting").put(ROW, [...all]);
    this.resume();
  }

  /** Rebuilds the pending templates in the background. */
  resume(): void {
    this.#work = this.#work
      .then(async () => {
        const queue = (await this.#pending()).values();
        const take = async () => {
          for (const id of queue) await this.#rebuild(id);
        };
        await Promise.all(Array.from({ length: AT_ONCE }, take));
      })
      .catch((err: unknown) => this.#deps.log.warn("a restore cannot continue", { err }));
  }

  stop(): void {
    this.#stop.abort();
  }

  async progress(): Promise<RestoreProgress> {
    const progress: RestoreProgress = { ready: 0, waiting: 0, failed: [] };
    for (const template_id of await this.#ids()) {
      const template = this.#deps.records.get("template", template_id);
      if (template === undefined || template.status === "DELETING") continue;
      if (isInService(template)) progress.ready++;
      else if (template.status !== "FAILED" || awaitsRestore(template)) progress.waiting++;
      else {
        const reason = this.#whyFailed(template);
        if (reason === undefined) progress.waiting++;
        else progress.failed.push({ template_id, reason });
      }
    }
    return progress;
  }

  /** @returns undefined while a snapshot is being fetched from the bucket */
  #whyFailed({ template_id, last_error }: TemplateRecord): string | undefined {
    if (last_error !== FETCHED_FROM_BUCKET) return last_error;
    const replicas = listReplicas(this.#deps.catalog, template_id);
    return replicas.every(({ phase }) => phase === "FAILED")
      ? replicas[0]?.error_message
      : undefined;
  }

  async #ids(): Promise<string[]> {
    const row = await this.#deps.catalog.table("setting").get(ROW);
    return Array.isArray(row) ? row.map(String) : [];
  }

  async #pending(): Promise<string[]> {
    return (await this.#ids()).filter((id) => this.#waits(id));
  }

  #waits(id: string): boolean {
    return !this.#stop.signal.aborted && awaitsRestore(this.#deps.records.get("template", id));
  }

  async #rebuild(id: string): Promise<void> {
    const { records, clock, log } = this.#deps;
    while (this.#waits(id)) {
      try {
        const last_error = await this.#redo(id);
        // A job that fails before it requests replicas leaves the template as it is.
        await records.update("template", id, (current) =>
          current && last_error !== "" && awaitsRestore(current)
            ? { ...current, last_error }
            : undefined,
        );
      } catch (error) {
        log.debug("a restored template has to wait", { template_id: id, reason: errorText(error) });
        await clock.sleep(RETRY_MS, { signal: this.#stop.signal }).catch(() => undefined);
      }
    }
  }

  /** @returns the reason of a failure, or blank @throws errors that may be transient */
  async #redo(id: string): Promise<string> {
    const { records, redo } = this.#deps;
    try {
      let job =
        listTemplateJobs(records, id).find(isActiveJob) ?? records.get("job", await redo(id));
      while (job !== undefined && isActiveJob(job)) {
        job = await jobEnd(this.#deps, job, POLL_MS, this.#stop.signal);
      }
      return job?.error_message ?? "";
    } catch (error) {
      if (this.#stop.signal.aborted || (isAppError(error) && error.row.retryable)) throw error;
      return errorText(error);
    }
  }
}
