/**
 * Accepts a sandbox, or the guest of a build, only where there is memory for it. What counts is
 * measured use: sandboxes share most of their snapshot's memory, so their nominal sizes say little.
 */
import {
  AppError,
  formatBytes,
  isAppError,
  LIMITS,
  type Clock,
  type DriverUse,
  type RuntimeDriver,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";

export interface MemoryDeps extends NodeDeps<"nodeId"> {
  /** Bytes that new processes can use now. */
  readonly available: () => Promise<number>;
  /** Bytes that stay free in any case. */
  readonly reserveBytes: number;
  /** All memory of the host. Absent if that sets no limit. */
  readonly totalBytes?: number;
  readonly clock: Pick<Clock, "monotonic">;
  /** Absent where no sandbox sleeps. */
  readonly getReclaimer?: () => Reclaimer;
}

/** Frees memory by putting idle sandboxes to sleep. */
export interface Reclaimer {
  reclaimableBytes(): number;
  /** Frees about that much. @returns false when it cannot, and has changed nothing */
  reclaim(bytes: number): Promise<boolean>;
}

export interface MemoryReservation {
  /**
   * Call this when the sandboxes run. Each sandbox keeps an equal share, until the host's
   * measurement includes the sandbox or its process ends.
   */
  started(sandboxIds: readonly string[]): void;
  /** Call this when they did not start. */
  release(): void;
}

/** Starts sandboxes once they are admitted, and frees their reservation if that fails. */
export async function withReservation<T>(
  admitted: MemoryReservation | Promise<MemoryReservation>,
  sandboxIds: readonly string[],
  start: () => Promise<T>,
): Promise<T> {
  const reservation = await admitted;
  try {
    const result = await start();
    reservation.started(sandboxIds);
    return result;
  } catch (error) {
    reservation.release();
    throw error;
  }
}

/** Memory for the guest of a build, whose use grows gradually. */
export interface BuildReservation {
  /** Call this when the guest runs. @param measure returns the bytes that only it uses */
  started(measure: () => Promise<number>): void;
  /**
   * Call this before the guest ends. Its peak use sizes the next reservation for the same origin.
   */
  release(): Promise<void>;
}

class RunningBuild {
  readonly #need: number;
  #measure: () => Promise<number> = () => Promise.resolve(0);
  /** The peak measured use. */
  used = 0;
  /** False if the guest may have been stopped for its use. */
  isTypical = true;

  constructor(need: number) {
    this.#need = need;
  }

  /**
   * Memory that the guest is still expected to take. The host's measurement includes what it has
   * taken.
   */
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
  /** The sum of all reservations for sandboxes. */
  #heldBytes = 0;
  #awaitedBytes = 0;
  /** The shares of sandboxes that have started, by id and oldest first. The ends are monotonic. */
  readonly #settling = new Map<string, { readonly bytes: number; readonly endsAt: number }>();
  readonly #builds = new Set<RunningBuild>();
  /** Measured use of a sandbox, by the template or snapshot that it runs on. */
  readonly #learned = new Map<string, number>();
  readonly #learning = new Set<string>();

  constructor(deps: MemoryDeps) {
    this.#deps = deps;
  }

  /** Bytes that sandboxes can still get. */
  async free(): Promise<number> {
    return Math.max(0, this.#balance(await this.#available()) - this.#keptFromStarts());
  }

  get hasBuilds(): boolean {
    return this.#builds.size > 0;
  }

  /** Keeps new guests from the memory for which paused sandboxes wait. */
  setAwaitedBytes(bytes: number): void {
    this.#awaitedBytes = bytes;
  }

  /** Bytes that sandboxes can get in addition to `free`, because others would sleep for them. */
  reclaimable = (): number => this.#deps.getReclaimer?.().reclaimableBytes() ?? 0;

  async #available(): Promise<number> {
    if (this.#builds.size > 0) await Promise.all([...this.#builds].map((build) => build.sample()));
    return this.#deps.available();
  }

  #keptFromStarts = (): number => this.#deps.reserveBytes + this.#awaitedBytes;

  /** Negative when more is reserved than available. */
  #balance(available: number): number {
    const now = this.#deps.clock.monotonic();
    for (const [sandboxId, { endsAt }] of this.#settling) {
      if (endsAt > now) break;
      this.releaseShare(sandboxId);
    }
    let held = this.#heldBytes;
    for (const { bytes } of this.#builds) held += bytes;
    return available - held;
  }

  /**
   * Sizes may add up to more than the host has, but one sandbox alone must be able to use its size.
   * @throws AppError size_unavailable
   */
  assertHolds(sizeBytes: number): void {
    const { nodeId, totalBytes = Infinity } = this.#deps;
    if (sizeBytes <= totalBytes) return;
    const what = `node ${nodeId} has ${formatBytes(totalBytes)} of memory, and the sandbox is to have ${formatBytes(sizeBytes)}`;
    throw new AppError("size_unavailable", what);
  }

  expectedBytes(origin: string): number {
    return this.#learned.get(origin) ?? LIMITS.sandboxMemoryBytes;
  }

  /** Of a burst, one sandbox is measured. @returns undefined if another one is about to be */
  beginLearning(key: string): (() => void) | undefined {
    if (this.#learning.has(key)) return undefined;
    this.#learning.add(key);
    return () => void this.#learning.delete(key);
  }

  learn(origin: string, bytes: number): void {
    this.#learned.set(origin, bytes);
  }

  /**
   * Call this for a guest that has filled the node. No other guest could start if each were
   * expected to take as much, so nothing would correct the expectation.
   * @param origins those of a sandbox; without them the guest may be that of any running build
   */
  forgetUse(origins?: readonly string[]): void {
    for (const origin of origins ?? []) this.#learned.delete(origin);
    if (origins === undefined) for (const build of this.#builds) build.isTypical = false;
  }

  /**
   * @param origin the template or snapshot that the sandboxes run on
   * @throws AppError no_capacity
   */
  reserve(origin: string, count = 1): Promise<MemoryReservation> {
    const need = this.expectedBytes(origin) * count;
    const what = count === 1 ? "another sandbox" : `${count} more sandboxes`;
    return this.#reserve(need, what, this.#keptFromStarts());
  }

  /** A sleeping sandbox was admitted earlier, so it does not yield to the sandboxes that wait. */
  reserveWake(origin: string): Promise<MemoryReservation> {
    return this.#reserve(this.expectedBytes(origin), "another sandbox", this.#deps.reserveBytes);
  }

  /** For a sandbox that was paused for memory. It may use the reserve, as it did while it ran. */
  tryReserveAwaited(bytes: number): Promise<MemoryReservation | undefined> {
    return this.#reserve(bytes, "a paused sandbox", 0).catch((error: unknown) => {
      if (isAppError(error, "no_capacity")) return undefined;
      throw error;
    });
  }

  async #reserve(need: number, what: string, keptBytes: number): Promise<MemoryReservation> {
    await this.#admit(need, what, keptBytes, () => (this.#heldBytes += need));
    let isHeld = true;
    const release = (): void => {
      if (isHeld) this.#heldBytes -= need;
      isHeld = false;
    };
    const started = (sandboxIds: readonly string[]): void => {
      release();
      const bytes = Math.ceil(need / sandboxIds.length);
      const endsAt = this.#deps.clock.monotonic() + SETTLING_MS;
      for (const sandboxId of sandboxIds) {
        this.releaseShare(sandboxId);
        this.#settling.set(sandboxId, { bytes, endsAt });
        this.#heldBytes += bytes;
      }
    };
    return { release, started };
  }

  /** Call this when a sandbox's process has ended. The sandbox will take no further memory. */
  releaseShare(sandboxId: string): void {
    this.#heldBytes -= this.#settling.get(sandboxId)?.bytes ?? 0;
    this.#settling.delete(sandboxId);
  }

  /**
   * @param origin the state that the guest continues from
   * @param sizeBytes the guest's whole memory
   * @throws AppError no_capacity
   */
  async reserveBuild(origin: string, sizeBytes: number): Promise<BuildReservation> {
    const need = Math.min(sizeBytes, this.#learned.get(origin) ?? LIMITS.buildMemoryBytes);
    const build = new RunningBuild(need);
    await this.#admit(need, "the guest of a build", this.#keptFromStarts(), () =>
      this.#builds.add(build),
    );
    return {
      started: (measure) => build.started(measure),
      release: async () => {
        await build.sample();
        this.#builds.delete(build);
        if (build.used > 0 && build.isTypical) this.learn(origin, build.used);
      },
    };
  }

  /** @param hold called in the turn of the check, so that simultaneous starts see each other */
  async #admit(need: number, what: string, keptBytes: number, hold: () => void): Promise<void> {
    for (;;) {
      const balance = this.#balance(await this.#available()) - keptBytes;
      if (need <= Math.max(0, balance)) return hold();
      if ((await this.#deps.getReclaimer?.().reclaim(need - balance)) !== true)
        throw this.#noCapacity(need, Math.max(0, balance), what);
    }
  }

  #noCapacity(need: number, free: number, what: string): AppError {
    const text = (bytes: number) => `${Math.round(bytes / MEBIBYTE)} MiB`;
    return new AppError(
      "no_capacity",
      `node ${this.#deps.nodeId} has no memory for ${what}: about ${text(need)} are needed, ` +
        `and ${text(free)} are free` +
        (this.#awaitedBytes > 0 ? ", while paused sandboxes wait for memory" : ""),
      { meta: { needed: need, available: free } },
    );
  }
}

/** After this time a sandbox has touched the memory that it regularly uses. */
const LEARNING_MS = 10_000;

/**
 * Measures a sandbox when it has settled, to size the reservations of later sandboxes.
 * @param origins the keys under which reservations look for the result
 */
export function learnUse(
  origins: readonly string[],
  sandboxId: string,
  deps: {
    readonly clock: Clock;
    readonly driver: Pick<RuntimeDriver, "measure">;
    readonly memory: MemoryAdmission;
  },
): void {
  const endLearning = deps.memory.beginLearning(origins.join());
  if (endLearning === undefined) return;
  deps.clock.after(LEARNING_MS, () => {
    endLearning();
    const measured = deps.driver.measure?.(sandboxId) ?? Promise.reject(new Error());
    const learn = ({ ownMemoryBytes = 0 }: DriverUse) => {
      if (ownMemoryBytes > 0)
        for (const origin of origins) deps.memory.learn(origin, ownMemoryBytes);
    };
    measured.then(learn).catch(() => undefined);
  });
}
