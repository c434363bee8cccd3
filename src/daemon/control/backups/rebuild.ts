/**
 * Puts restored templates into service by ordinary redo jobs, a few at a time. The list is a row of
 * this node, so the work continues after a restart.
 */
import {
  FETCHED_FROM_BUCKET,
  awaitsRestore,
  errorText,
  isAppError,
  isInService,
  type RestoreProgress,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { awaitRedo, type RedoDeps } from "../jobs/job-end.ts";
import { listReplicas } from "../records/records.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";

export type RebuilderDeps = RedoDeps & NodeDeps<"log" | "queues">;

/** Row with the ids of the last restore. */
const ROW = "restored-templates";

export class Rebuilder {
  readonly #deps: RebuilderDeps;
  readonly #queue: WorkQueue;

  constructor(deps: RebuilderDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.start({
      name: "restored-templates",
      concurrency: 4,
      findProject: (id) => deps.records.get("template", id)?.project,
      isDue: (id) => this.#waits(id),
      run: (id, signal) => this.#rebuild(id, signal),
    });
  }

  /** Queues these templates, besides those still pending from an earlier restore. */
  async begin(ids: readonly string[]): Promise<void> {
    const all = new Set([...(await this.#pending()), ...ids]);
    await this.#deps.catalog.table("setting").put(ROW, [...all]);
    this.resume();
  }

  /** Rebuilds the pending templates in the background. */
  resume(): void {
    this.#pending()
      .then((ids) => ids.forEach((id) => this.#queue.add(id)))
      .catch((err: unknown) => this.#deps.log.warn("a restore cannot continue", { err }));
  }

  stop(): void {
    void this.#queue.stop();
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
    return awaitsRestore(this.#deps.records.get("template", id));
  }

  async #rebuild(id: string, signal: AbortSignal): Promise<void> {
    const last_error = await awaitRedo(this.#deps, id, signal).catch((error: unknown) => {
      if (signal.aborted || (isAppError(error) && error.row.retryable)) throw error;
      return errorText(error);
    });
    // A job that fails before it requests replicas leaves the template as it is.
    await this.#deps.records.update("template", id, (current) =>
      current && last_error !== "" && awaitsRestore(current)
        ? { ...current, last_error }
        : undefined,
    );
    this.#queue.add(id);
  }
}
