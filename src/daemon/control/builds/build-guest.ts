/** A guest in which steps of a build run. It continues from the result of earlier steps. */
import { join } from "node:path";
import {
  AppError,
  buildGuestId,
  type GuestAccess,
  type GuestSpec,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { snapshotBytes, type Space } from "../disk/space.ts";
import type { StepCache, StepResult } from "./step-cache.ts";

/** Memory of this node. A guest in which steps run needs its own. */
export interface GuestMemory {
  /** @throws AppError no_capacity */
  holdBuild(base: string, sizeBytes: number): Promise<HeldMemory>;
}

interface HeldMemory {
  started(measure: () => Promise<number>): void;
  release(): Promise<void>;
}

export interface GuestDeps {
  readonly driver: RuntimeDriver;
  readonly cache: StepCache;
  readonly space: Pick<Space, "hold">;
  readonly memory: GuestMemory;
  /** Folder of the guests. */
  readonly sandboxesDir: string;
  readonly guest: GuestSpec;
  readonly signal: AbortSignal;
}

const MEBIBYTE = 1_048_576;

export const withoutGuests = (name: string): AppError =>
  new AppError(
    "driver_unsupported",
    `the driver ${name} has no way into its guests, so it runs no steps of builds`,
  );

export class BuildGuest {
  readonly #deps: GuestDeps;
  readonly #id: string;
  readonly access: GuestAccess;
  readonly #memory: HeldMemory;
  readonly #onAbort = (): void => void this.#stop().catch(() => undefined);

  private constructor(deps: GuestDeps, id: string, access: GuestAccess, memory: HeldMemory) {
    this.#deps = deps;
    this.#id = id;
    this.access = access;
    this.#memory = memory;
    // A step that is running then loses its guest, and ends.
    deps.signal.addEventListener("abort", this.#onAbort, { once: true });
  }

  /** @throws AppError driver_unsupported, no_capacity, restore_failed, sandbox_unavailable */
  static async start(deps: GuestDeps, from: StepResult): Promise<BuildGuest> {
    const { driver, cache, memory, guest, signal, sandboxesDir } = deps;
    if (driver.guest === undefined) throw withoutGuests(driver.name);
    const id = buildGuestId(cache.place().id);
    const dir = join(sandboxesDir, id);
    const room = await memory.holdBuild(from.key, guest.memoryMib * MEBIBYTE);
    try {
      await driver.restore({ sandboxId: id, snapshot: from.snapshot, guest, dir }, { signal });
      room.started(async () => (await driver.measure?.(id))?.ownMemoryBytes ?? 0);
      return new BuildGuest(deps, id, await driver.guest(id), room);
    } catch (error) {
      await driver.stop(id).finally(() => room.release());
      throw error;
    }
  }

  /**
   * Keeps the guest's present state.
   * @param path keys of all results that led here, the last one for this state
   * @throws AppError disk_space_low, storage_not_writable, snapshot_failed
   */
  async save(path: readonly string[]): Promise<StepResult> {
    const { driver, cache, space, guest, signal } = this.#deps;
    const { id, dir } = cache.place();
    const room = await space.hold(snapshotBytes(guest), "snapshot");
    try {
      const snapshot = await driver.snapshotSandbox(
        // Only the disk counts in the end.
        { sandboxId: this.#id, snapshotId: id, dir, sync: true },
        { signal },
      );
      return await cache.keep({ id, key: path.at(-1) ?? "", path, snapshot });
    } finally {
      room.release();
    }
  }

  async end(): Promise<void> {
    this.#deps.signal.removeEventListener("abort", this.#onAbort);
    await this.#memory.release();
    await this.#stop();
  }

  #stop(): Promise<void> {
    return this.#deps.driver.stop(this.#id);
  }
}
