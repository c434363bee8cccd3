/**
 * Pulls a list of images, a limited number at once. The daemon has all state: a repeated request
 * finds the image's template or joins its job, so each image simply starts again after an outage.
 */
import type { Client } from "../../client/api/client.ts";
import { JobFeed } from "../../client/api/job-feed.ts";
import { awaitRegistry, findWait, type Wait } from "../../client/api/registry-wait.ts";
import { errorText, isAppError, type AppError } from "../../domain/core.ts";
import type { Clock, ImageTemplateRequest, JobInfo, RegistryWait } from "../../domain/index.ts";
import type { ListedImage } from "./image-list.ts";

export type PullResult =
  | { readonly status: "pulled" | "present"; readonly template_id: string }
  | {
      readonly status: "failed";
      readonly error_code: string;
      readonly error_message: string;
      readonly job_id?: string;
    };

/** An image in progress. */
export interface Pull {
  readonly image: ListedImage;
  /** Undefined while the daemon looks the image up. */
  job?: JobInfo | undefined;
  wait?: RegistryWait | undefined;
}

export interface PullEvents {
  onResult(image: ListedImage, result: PullResult): void;
  onWait(wait: Wait): void;
  /** Called once for each outage of the daemon. */
  onOutage(error: AppError): void;
}

interface QueueInput {
  readonly client: Client;
  readonly clock: Clock;
  readonly images: readonly ListedImage[];
  readonly request: Omit<ImageTemplateRequest, "image">;
  readonly parallel: number;
  readonly events: PullEvents;
}

/** Lookups at once. Each is a connection to a registry, and work on the daemon's main thread. */
const MAX_LOOKUPS = 8;
/** Long enough for the reboot of a host. */
const MAX_OUTAGE_MS = 15 * 60_000;
const OUTAGE_PAUSE_MS = 1_000;
/** Jobs of one image that a restart has ended, or that were deleted. */
const MAX_LOST_JOBS = 3;
/** Errors that say nothing about the image, and that pass. */
const OUTAGES: ReadonlySet<string> = new Set([
  "daemon_unreachable",
  "daemon_draining",
  "no_quorum",
  "too_many_requests",
]);

export class PullQueue {
  readonly #input: QueueInput;
  readonly #stop = new AbortController();
  readonly #feed: JobFeed;
  /** The images that have not begun, by registry, the next one last. */
  readonly #pending = new Map<string, { image: ListedImage; position: number }[]>();
  readonly active = new Set<Pull>();
  #outageSinceMs: number | undefined;
  #onIdle: () => void = () => undefined;

  constructor(input: QueueInput) {
    this.#input = input;
    this.#feed = new JobFeed(input.client, input.clock, this.#stop.signal);
    for (const [position, image] of [...input.images.entries()].reverse()) {
      const pending = this.#pending.get(image.registry) ?? [];
      pending.push({ image, position });
      this.#pending.set(image.registry, pending);
    }
  }

  /**
   * Resolves when each image has a result. The jobs continue on the daemon after a rejection.
   * @throws AppError unauthorized, the error of an outage that lasts; the signal's reason
   */
  async run(interrupted: AbortSignal): Promise<void> {
    const signal = AbortSignal.any([interrupted, this.#stop.signal]);
    try {
      await new Promise<void>((resolve, reject) => {
        signal.throwIfAborted();
        signal.addEventListener("abort", () => reject(signal.reason as Error));
        this.#onIdle = resolve;
        this.#startMore();
      });
    } finally {
      this.#stop.abort();
    }
  }

  #startMore(): void {
    if (this.#stop.signal.aborted) return;
    for (let image = this.#takeNext(); image !== undefined; image = this.#takeNext()) {
      const pull = { image };
      this.active.add(pull);
      this.#pull(pull)
        .then((result) => {
          if (this.#stop.signal.aborted) return;
          this.active.delete(pull);
          this.#input.events.onResult(pull.image, result);
          this.#startMore();
        })
        .catch((error: unknown) => this.#stop.abort(error));
    }
    if (this.active.size === 0) this.#onIdle();
  }

  /** Images that wait for their registry leave their places to the images of other registries. */
  #takeNext(): ListedImage | undefined {
    const active = [...this.active];
    const working = active.filter(({ wait }) => wait === undefined);
    const lookups = working.filter(({ job }) => job === undefined);
    if (working.length >= this.#input.parallel || lookups.length >= MAX_LOOKUPS) return undefined;
    const limited = new Set(active.flatMap(({ wait, image }) => (wait ? [image.registry] : [])));
    const [first] = [...this.#pending]
      .flatMap(([registry, pending]) => (limited.has(registry) ? [] : pending.slice(-1)))
      .sort((a, b) => a.position - b.position);
    return first && this.#pending.get(first.image.registry)?.pop()?.image;
  }

  #update(pull: Pull, job: JobInfo | undefined, wait: RegistryWait | undefined): void {
    this.#outageSinceMs = undefined;
    Object.assign(pull, { job, wait });
    if (wait !== undefined) this.#input.events.onWait(wait);
    this.#startMore();
    this.#reportWaits();
  }

  /** The images of a list always wait for each other, which is news only when none of them works. */
  #reportWaits(): void {
    const waits = [...this.active].map(({ job, wait }) => wait ?? (job && findWait(job)));
    const isStalled = !waits.includes(undefined);
    for (const wait of waits) {
      if (wait === undefined || !("reason" in wait)) continue;
      if (isStalled || !["slot", "conversion"].includes(wait.reason))
        this.#input.events.onWait(wait);
    }
  }

  async #pull(pull: Pull): Promise<PullResult> {
    const { client, clock, request } = this.#input;
    const { signal } = this.#stop;
    const body = { ...request, image: pull.image.reference };
    const onWait = (wait: RegistryWait) => this.#update(pull, undefined, wait);
    let status: "pulled" | "present" = "present";
    for (let jobs = 1; ; jobs++) {
      try {
        const { template_id, job_id } = await this.#acrossOutages(() =>
          awaitRegistry({ clock, signal, onWait }, (options) =>
            client.call("POST /v1/images/template", { body, ...options }),
          ),
        );
        if (job_id === undefined) return { status, template_id };
        status = "pulled";
        const job = await this.#acrossOutages(() =>
          this.#feed.follow(job_id, (state) => this.#update(pull, state, state.registry_wait)),
        );
        if (job.status === "READY") return { status, template_id: job.template_id };
        const { error_code = "internal", error_message } = job;
        if (error_code !== "job_interrupted" || jobs >= MAX_LOST_JOBS)
          return { status: "failed", error_code, error_message, job_id };
      } catch (error) {
        // These errors would fail all other images as well.
        if (!isAppError(error) || OUTAGES.has(error.code) || error.code === "unauthorized")
          throw error;
        if (error.code !== "job_not_found" || jobs >= MAX_LOST_JOBS)
          return { status: "failed", error_code: error.code, error_message: errorText(error) };
      }
    }
  }

  async #acrossOutages<T>(work: () => Promise<T>): Promise<T> {
    const { clock, events } = this.#input;
    for (;;) {
      try {
        const result = await work();
        this.#outageSinceMs = undefined;
        return result;
      } catch (error) {
        if (!isAppError(error) || !OUTAGES.has(error.code)) throw error;
        if (this.#outageSinceMs === undefined) events.onOutage(error);
        this.#outageSinceMs ??= clock.monotonic();
        if (clock.monotonic() - this.#outageSinceMs > MAX_OUTAGE_MS) throw error;
        await clock.sleep(OUTAGE_PAUSE_MS, { signal: this.#stop.signal });
      }
    }
  }
}
