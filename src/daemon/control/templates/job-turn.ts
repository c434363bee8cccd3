/**
 * Holds a job's slot among the node's builds, and counts the job's time only meanwhile. A job that
 * only waits leaves its slot to other jobs. All waits of a job are reported from here.
 */
import {
  describeRegistryWait,
  isRegistryImage,
  untilAborted,
  type Clock,
  type FairSlots,
  type ImageSource,
  type JobWait,
  type RegistryWait,
  type ResolvedImage,
  type Waiter,
} from "../../../domain/index.ts";

/** Shorter waits are not reported. */
const REPORT_AFTER_MS = 1_000;
/** A registry that has not begun to send a layer within this time counts as slow. */
const SLOW_LAYER_MS = 10_000;

export interface ReportedWait extends JobWait {
  readonly limit?: RegistryWait;
}

export interface TurnInput {
  readonly nodeId: string;
  readonly clock: Pick<Clock, "after" | "monotonic">;
  readonly slots: FairSlots;
  readonly project: string | undefined;
  readonly signal: AbortSignal;
  readonly limitMs: number;
  /** Time that earlier runs of the job have used. */
  readonly workedMs: number;
  readonly onDeadline: () => void;
  /** Gets undefined when the job works again. */
  readonly onWait: (wait: ReportedWait | undefined) => void;
}

export class JobTurn {
  readonly #input: TurnInput;
  /** Without the time since the slot was taken. */
  #workedMs: number;
  #held: { sinceMs: number; release: () => void; deadline: { cancel(): void } } | undefined;
  /** By the image or the waiter that waits. */
  readonly #waits = new Map<object, ReportedWait>();
  readonly #onWaitsEnd: (() => void)[] = [];
  /** A conversion with a slow download keeps its slot, because it has its threads and memory. */
  #slowDownload: JobWait | undefined;
  #queued = 0;
  #reported: ReportedWait | undefined;
  #reportTimer: { cancel(): void } | undefined;
  readonly #openImages = new Set<ResolvedImage>();
  #hasEnded = false;

  constructor(input: TurnInput) {
    this.#input = input;
    this.#workedMs = input.workedMs;
  }

  /** The time that counts for the job's deadline. */
  get workedMs(): number {
    const now = this.#input.clock.monotonic();
    return Math.round(this.#workedMs + now - (this.#held?.sinceMs ?? now));
  }

  /** Waits for the end of the job's other waits, and for a slot. @throws the signal's reason */
  async begin(): Promise<void> {
    const { slots, project, signal } = this.#input;
    while (this.#held === undefined && !this.#hasEnded) {
      if (this.#waits.size > 0) {
        await untilAborted(new Promise<void>((resolve) => this.#onWaitsEnd.push(resolve)), signal);
        continue;
      }
      this.#queued++;
      this.#report();
      const release = await slots.acquire(project, signal).finally(() => this.#queued--);
      if (this.#waits.size > 0 || this.#held !== undefined || this.#hasEnded) release();
      else this.#hold(release);
      this.#report();
    }
  }

  end(): void {
    this.#hasEnded = true;
    this.#pause();
    this.#report();
  }

  /** Runs work that may wait. Work that ends during a wait takes a slot at once, to finish the job. */
  async withWaiter<T>(work: (waiter: Waiter) => Promise<T>): Promise<T> {
    const waiter: Waiter = {
      pause: (wait) => this.#beginWait(waiter, wait),
      resume: () => {
        this.#endWait(waiter);
        return this.begin();
      },
    };
    try {
      return await work(waiter);
    } finally {
      this.#endWait(waiter);
      this.#takeSlot();
    }
  }

  /** Returns a source whose images wait as long as their registry's limit lasts. */
  wrap(source: ImageSource): ImageSource {
    return {
      ...source,
      resolve: async (reference, options) => {
        const image = await source.resolve(reference, {
          ...options,
          maxWaitMs: Infinity,
          onWait: (limit) => this.#noteLimit(options, limit),
        });
        await this.begin().catch(async (error: unknown) => {
          await image.close();
          throw error;
        });
        this.#openImages.add(image);
        return {
          ...image,
          openLayer: isRegistryImage(reference)
            ? this.#watchDownloads(image)
            : (index, layerOptions) => image.openLayer(index, layerOptions),
          // Closing ends the image's wait, and the job then needs its slot and its deadline again.
          close: () => image.close().finally(() => this.#openImages.delete(image)),
        };
      },
    };
  }

  /** Reports a wait while a layer has not begun to arrive, and no other layer is read either. */
  #watchDownloads(image: ResolvedImage): ResolvedImage["openLayer"] {
    const { clock } = this.#input;
    const message = `waiting for the registry to send a layer of ${image.reference}`;
    let readAtMs = -Infinity;
    const setSlow = (isSlow: boolean) => {
      if (isSlow === (this.#slowDownload !== undefined)) return;
      this.#slowDownload = isSlow ? { reason: "registry", message } : undefined;
      this.#report();
    };
    return async function* (index, options) {
      const check = () => {
        setSlow(clock.monotonic() - readAtMs >= SLOW_LAYER_MS);
        timer = clock.after(REPORT_AFTER_MS, check);
      };
      let timer = clock.after(SLOW_LAYER_MS, check);
      try {
        for await (const bytes of image.openLayer(index, options)) {
          timer.cancel();
          readAtMs = clock.monotonic();
          setSlow(false);
          yield bytes;
        }
      } finally {
        timer.cancel();
        setSlow(false);
      }
    };
  }

  #noteLimit(image: object, limit: RegistryWait | undefined): void {
    if (limit !== undefined) {
      const message = describeRegistryWait(limit);
      return this.#beginWait(image, { reason: "registry", message, limit });
    }
    this.#endWait(image);
    // A conversion that has begun must not queue again: it has its threads and its reservation.
    if (this.#openImages.size > 0) this.#takeSlot();
  }

  #beginWait(key: object, wait: ReportedWait): void {
    this.#waits.set(key, wait);
    this.#pause();
    this.#report();
  }

  #endWait(key: object): void {
    this.#waits.delete(key);
    if (this.#waits.size === 0) for (const resolve of this.#onWaitsEnd.splice(0)) resolve();
    this.#report();
  }

  #findWait(): ReportedWait | undefined {
    if (this.#hasEnded) return undefined;
    const [wait = this.#slowDownload] = this.#waits.values();
    if (wait !== undefined || this.#queued === 0 || this.#held !== undefined) return wait;
    const message = `waiting for a free slot on node ${this.#input.nodeId}, which runs as many jobs as concurrent_builds allows`;
    return { reason: "slot", message };
  }

  #report(isDue = false): void {
    const { clock, onWait } = this.#input;
    const wait = this.#findWait();
    // `pull` starts no further images of a registry as soon as it knows of the limit.
    if (wait !== undefined && wait.limit === undefined && this.#reported === undefined && !isDue) {
      this.#reportTimer ??= clock.after(REPORT_AFTER_MS, () => this.#report(true));
      return;
    }
    this.#reportTimer?.cancel();
    this.#reportTimer = undefined;
    if (wait?.message !== this.#reported?.message) onWait((this.#reported = wait));
  }

  /** Takes a slot beyond the limit, unless the job has one or still waits. */
  #takeSlot(): void {
    if (this.#waits.size === 0 && !this.#hasEnded && this.#held === undefined)
      this.#hold(this.#input.slots.take(this.#input.project));
  }

  #hold(release: () => void): void {
    const { clock, limitMs, onDeadline } = this.#input;
    const deadline = clock.after(Math.max(0, limitMs - this.#workedMs), onDeadline);
    this.#held = { sinceMs: clock.monotonic(), release, deadline };
  }

  #pause(): void {
    const held = this.#held;
    this.#workedMs = this.workedMs;
    this.#held = undefined;
    held?.deadline.cancel();
    held?.release();
  }
}
