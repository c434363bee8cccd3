/**
 * Holds a job's slot among the node's builds, and counts the job's time only meanwhile. A job that
 * waits for a registry's limit leaves its slot to the jobs of other registries.
 */
import {
  untilAborted,
  type Clock,
  type FairSlots,
  type ImageSource,
  type RegistryWait,
  type ResolvedImage,
} from "../../../domain/index.ts";

export interface TurnInput {
  readonly clock: Pick<Clock, "after" | "monotonic">;
  readonly slots: FairSlots;
  readonly project: string | undefined;
  readonly signal: AbortSignal;
  readonly limitMs: number;
  /** Time that earlier runs of the job have used. */
  readonly workedMs: number;
  readonly onDeadline: () => void;
}

export class JobTurn {
  readonly #input: TurnInput;
  /** Without the time since the slot was taken. */
  #workedMs: number;
  #held: { sinceMs: number; release: () => void; deadline: { cancel(): void } } | undefined;
  /** By the image that waits. */
  readonly #waits = new Map<object, RegistryWait>();
  #onWaitsEnd: () => void = () => undefined;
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

  /** Waits for a slot, and for the end of the job's registry limits. @throws the signal's reason */
  async begin(): Promise<void> {
    const { slots, project, signal } = this.#input;
    while (this.#held === undefined) {
      if (this.#waits.size > 0) {
        await untilAborted(new Promise<void>((resolve) => (this.#onWaitsEnd = resolve)), signal);
        continue;
      }
      const release = await slots.acquire(project, signal);
      if (this.#waits.size > 0 || this.#held !== undefined) release();
      else this.#hold(release);
    }
  }

  end(): void {
    this.#hasEnded = true;
    this.#pause();
  }

  /** Returns a source whose images wait as long as their registry's limit lasts. */
  wrap(source: ImageSource, onWait: (wait: RegistryWait | undefined) => void): ImageSource {
    return {
      resolve: async (reference, options) => {
        const image = await source.resolve(reference, {
          ...options,
          maxWaitMs: Infinity,
          onWait: (wait) => {
            this.#noteWait(options, wait);
            onWait([...this.#waits.values()][0]);
          },
        });
        await this.begin().catch(async (error: unknown) => {
          await image.close();
          throw error;
        });
        this.#openImages.add(image);
        return {
          ...image,
          openLayer: (index, layerOptions) => image.openLayer(index, layerOptions),
          // Closing ends the image's wait, and the job then needs its slot and its deadline again.
          close: () => image.close().finally(() => this.#openImages.delete(image)),
        };
      },
    };
  }

  #noteWait(image: object, wait: RegistryWait | undefined): void {
    if (wait !== undefined) {
      this.#waits.set(image, wait);
      return this.#pause();
    }
    this.#waits.delete(image);
    if (this.#waits.size > 0) return;
    this.#onWaitsEnd();
    // A conversion that has begun must not queue again: the jobs in the slots may wait for it.
    if (this.#openImages.size > 0 && !this.#hasEnded && this.#held === undefined)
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
