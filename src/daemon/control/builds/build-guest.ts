/** A guest in which steps of a build run. It continues from the result of earlier steps. */
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  CHUNK_HASH_BYTES,
  CHUNK_SIZE_BYTES,
  type DriverSnapshot,
  type GuestAccess,
  type SaveSize,
  type WithSpace,
  assertCapability,
  buildGuestId,
  errorText,
  isAppError,
} from "../../../domain/index.ts";
import { estimateSave, withSpace, type Space } from "../disk/space.ts";
import { cacheHolding } from "../quotas/holdings.ts";
import type { Quotas } from "../quotas/quotas.ts";
import type { BuildDisks } from "./build-disks.ts";
import { type BuildSecretDeps, BuildSecrets } from "./build-secrets.ts";
import type { StepCache, StepResult } from "./step-cache.ts";
import { findPolicy, restrictGuest, watchPolicy } from "../deps/guest-policy.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { followProject } from "../deps/project-starts.ts";

/** Reserves memory of this node for the guests in which steps run. */
export interface GuestMemory {
  /** @throws AppError no_capacity */
  reserveBuild(origin: string, sizeBytes: number): Promise<GuestReservation>;
}

interface GuestReservation {
  started(measure: () => Promise<number>): void;
  release(): Promise<void>;
}

export interface GuestDeps extends NodeDeps<"clock" | "projectSuspensions">, BuildSecretDeps {
  readonly cache: StepCache;
  readonly space: Pick<Space, "reserve">;
  readonly quotas: Pick<Quotas, "within">;
  readonly buildDisks: Pick<BuildDisks, "add" | "remove">;

  readonly memory: GuestMemory;
  /** Guests start from the node's base snapshot, and results have only the disk. */
  readonly usesBase: boolean;
  /** Folder of the guests. */
  readonly sandboxesDir: string;

  /** Adds a line to the job's log. */
  readonly say: (message: string) => void;
  readonly signal: AbortSignal;
}

type Take<T = DriverSnapshot | undefined> = (where: {
  readonly snapshotId: string;
  readonly dir: string;
}) => Promise<T>;

const MEBIBYTE = 1_048_576;
/** A snapshot of the disk links the guest's files, and adds only their hashes. */
const SEALING_SHARE = CHUNK_HASH_BYTES / CHUNK_SIZE_BYTES;

export class BuildGuest {
  readonly #deps: GuestDeps;
  readonly #id: string;
  readonly access: GuestAccess;
  readonly secrets: BuildSecrets;
  readonly #memory: GuestReservation;
  readonly #unwatch: () => void;
  readonly #onAbort = (): void => void this.#stop().catch(() => undefined);

  private constructor(deps: GuestDeps, id: string, access: GuestAccess, memory: GuestReservation) {
    this.#deps = deps;
    this.#id = id;
    this.access = access;
    this.secrets = new BuildSecrets(deps, id);
    this.#memory = memory;
    // A step that is running then loses its guest, and fails.
    deps.signal.addEventListener("abort", this.#onAbort, { once: true });
    this.#unwatch = watchPolicy(deps, deps.owner, () => void this.#applyPolicy());
  }

  /** Ends a guest that would otherwise continue under the earlier policy. */
  async #applyPolicy(): Promise<void> {
    await this.secrets.update().catch((error: unknown) => {
      // The last save may have ended the guest.
      if (isAppError(error, "sandbox_not_found")) return;
      this.#deps.say(`the project's new policy cannot be applied: ${errorText(error)}`);
      this.#onAbort();
    });
  }

  /** @throws AppError driver_unsupported, no_capacity, restore_failed, sandbox_unavailable */
  static async start(deps: GuestDeps, from: StepResult): Promise<BuildGuest> {
    const { driver, cache, memory, guest, signal, sandboxesDir, buildDisks } = deps;
    assertCapability(driver, "buildSteps");
    const id = buildGuestId(cache.allocate().id);
    const dir = join(sandboxesDir, id);
    const reservation = await memory.reserveBuild(from.key, guest.memoryMib * MEBIBYTE);
    buildDisks.add(id, deps.owner);
    try {
      const policy = findPolicy(deps, deps.owner);
      // After a power cut, the step runs again.
      const toGuest = () => ({ ...restrictGuest(deps, guest, deps.owner), skipsDiskSync: true });
      const input = {
        sandboxId: id,
        snapshot: from.snapshot,
        dir,
        ...(guest.options && { newOptions: guest.options }),
      };
      await followProject(deps, { id, owner: deps.owner, signal, toGuest }, (guest, signal) =>
        driver.restore({ ...input, guest }, { signal, onRefusal: deps.say }),
      );
      reservation.started(async () => (await driver.measure?.(id))?.ownMemoryBytes ?? 0);
      const started = new BuildGuest(deps, id, await driver.guest(id), reservation);
      if (!isDeepStrictEqual(policy, findPolicy(deps, deps.owner))) await started.#applyPolicy();
      return started;
    } catch (error) {
      buildDisks.remove(id);
      await driver.remove(id).finally(() => reservation.release());
      throw error;
    }
  }

  /**
   * Saves the guest's present state in the build cache.
   * @param path keys of all results that led here, the last one for this state
   * @param isLast no further step changes files in this guest
   * @throws AppError quota_exceeded, disk_space_low, storage_not_writable, snapshot_failed
   */
  async save(path: readonly string[], isLast: boolean): Promise<StepResult> {
    const { driver, space, usesBase, guest, signal } = this.#deps;
    const sandboxId = this.#id;
    if (usesBase) {
      const bytes = (await driver.disks?.measure(sandboxId)) ?? 0;
      const size = { bytes, newBytes: Math.ceil(bytes * SEALING_SHARE) };
      const reserve: WithSpace = (bootBytes, work) => withSpace(space, bootBytes, work);
      const saved = await this.#keep(path, size, async (where) =>
        driver.snapshotDisk?.(
          { sandboxId, ...where, guest, isLast },
          { signal, withSpace: reserve },
        ),
      );
      if (saved !== undefined) return saved;
    }
    return this.#keep(path, await estimateSave(driver, sandboxId, guest), (where) =>
      // Flush the guest's file systems: the artifact is made from the disk.
      driver.snapshotSandbox({ sandboxId, ...where, sync: true }, { signal }),
    );
  }

  #keep(path: readonly string[], size: SaveSize, take: Take<DriverSnapshot>): Promise<StepResult>;
  #keep(path: readonly string[], size: SaveSize, take: Take): Promise<StepResult | undefined>;
  #keep(path: readonly string[], { bytes, newBytes }: SaveSize, take: Take) {
    const { cache, space, quotas, owner } = this.#deps;
    const { project } = owner;
    const { id, dir } = cache.allocate();
    return quotas.within(project, { holdings: [cacheHolding(id, bytes)] }, () =>
      withSpace(space, newBytes, async () => {
        const snapshot = await take({ snapshotId: id, dir });
        if (snapshot === undefined) return undefined;
        return cache.keep({ id, key: path.at(-1) ?? "", path, snapshot, project });
      }),
    );
  }

  async end(): Promise<void> {
    this.#deps.signal.removeEventListener("abort", this.#onAbort);
    await this.#memory.release();
    await this.#stop();
  }

  #stop(): Promise<void> {
    this.#unwatch();
    this.#deps.buildDisks.remove(this.#id);
    this.#deps.buildEgress.delete(this.#id);
    return this.#deps.driver.remove(this.#id);
  }
}
