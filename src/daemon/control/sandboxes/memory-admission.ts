/**
 * Accepts a sandbox, or the guest of a build, only where there is memory for it. What counts is
 * measured use: sandboxes share most of their snapshot's memory, so their nominal sizes say little.
 */
import {
  AppError,
  LIMITS,
  type Clock,
  type DriverUse,
  type RuntimeDriver,
} from "../../../domain/index.ts";

export interface MemoryDeps {
  readonly nodeId: string;
  /** Bytes that new processes can use now. */
  readonly available: () => Promise<number>;
  /** Bytes that stay free in any case. */
  readonly reserveBytes: number;
  readonly clock: Pick<Clock, "after">;
}

export interface MemoryReservation {
  /** Call this when the sandboxes run. Soon after, the measurement includes them. */
  started(): void;
  /** Call this when they did not start. */
  release(): void;
}

/** Memory for the guest of a build, which takes it bit by bit. */
export interface BuildReservation {
  /** Call this when the guest runs. @param measure returns the bytes that only it uses */
  started(measure: () => Promise<number>): void;
  /** Call this before the guest ends. Its peak use sets the next reservation for the same base. */
  release(): Promise<void>;
}

class RunningBuild {
  readonly #need: number;
  #measure: () => Promise<number> = () => Promise.resolve(0);
  /** The peak measured use. */
  used = 0;

  constructor(need: number) {
    this.#need = need;
  }

  /** Memory that the guest is expected to take yet. The measurement of the host has the rest. */
  get bytes(): number {
    return Math.max(0, this.#need - this.used);
  }

  started(measure: () => Promise<number>): void {
    this.#measure = measure;
  }

  async sample(): Promise<void> {
    this.used = Math.max(this.used, await this.#measure().catch(() => 0));
  }
}

/** Time after its start until a sandbox has touched the memory that it needs to run. */
const SETTLING_MS = 3_000;
const MEBIBYTE = 1_048_576;

export class MemoryAdmission {
  readonly #deps: MemoryDeps;
  readonly #held = new Set<{ readonly bytes: number }>();
  readonly #builds = new Set<RunningBuild>();
  /** Measured use of a sandbox, by the template or snapshot that it runs on. */
  readonly #learned = new Map<string, number>();

  constructor(deps: MemoryDeps) {
    this.#deps = deps;
  }

  /** Bytes that sandboxes can still get. */
  async free(): Promise<number> {
    return this.#freeBytes(await this.#available());
  }

  async #available(): Promise<number> {
    await Promise.all([...this.#builds].map((one) => one.sample()));
    return this.#deps.available();
  }

  #freeBytes(available: number): number {
    const held = [...this.#held, ...this.#builds].reduce((sum, { bytes }) => sum + bytes, 0);
    return Math.max(0, available - this.#deps.reserveBytes - held);
  }

  expectedBytes(base: string): number {
    return this.#learned.get(base) ?? LIMITS.sandboxMemoryBytes;
  }

  learn(base: string, bytes: number): void {
    this.#learned.set(base, bytes);
  }

  /**
   * @param base the template or snapshot that the sandboxes run on
   * @throws AppError no_capacity
   */
  async reserve(base: string, count = 1): Promise<MemoryReservation> {
    const available = await this.#available();
    // Nothing is awaited from here on, so that starts at the same moment see each other.
    const need = this.expectedBytes(base) * count;
    const what = count === 1 ? "another sandbox" : `${count} more sandboxes`;
    this.#assertCapacity(need, available, what);
    const one = { bytes: need };
    this.#held.add(one);
    const release = () => void this.#held.delete(one);
    return { release, started: () => void this.#deps.clock.after(SETTLING_MS, release) };
  }

  /**
   * @param base the state that the guest continues from
   * @param sizeBytes the guest's whole memory
   * @throws AppError no_capacity
   */
  async reserveBuild(base: string, sizeBytes: number): Promise<BuildReservation> {
    const available = await this.#available();
    const need = Math.min(sizeBytes, this.#learned.get(base) ?? LIMITS.buildMemoryBytes);
    this.#assertCapacity(need, available, "the guest of a build");
    const build = new RunningBuild(need);
    this.#builds.add(build);
    return {
      started: (measure) => build.started(measure),
      release: async () => {
        await build.sample();
        this.#builds.delete(build);
        if (build.used > 0) this.learn(base, build.used);
      },
    };
  }

  #assertCapacity(need: number, available: number, what: string): void {
    const free = this.#freeBytes(available);
    if (need <= free) return;
    const text = (bytes: number) => `${Math.round(bytes / MEBIBYTE)} MiB`;
    throw new AppError(
      "no_capacity",
      `node ${this.#deps.nodeId} has no memory for ${what}: about ${text(need)} are needed, ` +
        `and ${text(free)} are free`,
      { meta: { needed: need, available: free } },
    );
  }
}

/** After this time a sandbox has touched the memory that it regularly uses. */
const LEARNING_MS = 10_000;

/**
 * Measures a sandbox when it has settled, to size the reservations of later sandboxes.
 * @param base the template or snapshot that it runs on
 */
export function learnUse(
  base: string,
  sandboxId: string,
  deps: {
    readonly clock: Clock;
    readonly driver: Pick<RuntimeDriver, "measure">;
    readonly memory: MemoryAdmission;
  },
): void {
  deps.clock.after(LEARNING_MS, () => {
    const measured = deps.driver.measure?.(sandboxId) ?? Promise.reject(new Error());
    const learn = ({ ownMemoryBytes = 0 }: DriverUse) => {
      if (ownMemoryBytes > 0) deps.memory.learn(base, ownMemoryBytes);
    };
    measured.then(learn).catch(() => undefined);
  });
}
