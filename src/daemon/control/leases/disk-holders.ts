/**
 * Decides which guest has each volume's disk. A sandbox that starts its command takes the disk from
 * a guest that runs no command.
 */
import {
  AppError,
  KeyedLock,
  type SandboxInfo,
  isAppError,
  qualifiedName,
  splitName,
} from "../../../domain/index.ts";
import type { GuestLeases } from "./guest-leases.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { OpenVolume } from "../sandboxes/temporary-guests.ts";
import { sharedVolumeError } from "../volumes/assign-disks.ts";

/** A start waits this long for a copy of files to end. After that, the copy's guest keeps the disk. */
export const LEASE_WAIT_MS = 60_000;

export interface HolderDeps {
  readonly sandboxes: Pick<Sandboxes, "listByVolume" | "openGuest">;
  readonly volumes: Pick<Volumes, "has" | "require">;
  readonly leases: Pick<GuestLeases, "take" | "evict" | "awaitRelease">;
}

interface BootOptions {
  /** Absent for a new sandbox. */
  readonly sandboxId: string | undefined;
  readonly isShared: boolean;
  /** Takes the disks from guests that run no command. */
  readonly evicts: boolean;
}

const findDisk = ({ project, volumes }: SandboxInfo, key: string) =>
  volumes?.find(({ name }) => qualifiedName(project, name) === key);

const runsNoCommand = ({ purpose, lease, mounts, main }: SandboxInfo): boolean =>
  (purpose ?? lease) !== undefined || (mounts !== undefined && main?.pending === true);

const isNotRunning = (error: unknown): boolean =>
  isAppError(error, "sandbox_not_found") || isAppError(error, "wrong_status");

/** @throws AppError sandbox_unavailable if the guest will run soon, else project_suspended or volume_in_use */
function assertRunning({ sandbox_id, status, shutdown_pause }: SandboxInfo, key: string): void {
  if (status === "RUNNING") return;
  const code = status === "STARTING" || shutdown_pause ? "sandbox_unavailable" : "volume_in_use";
  const what = `sandbox ${sandbox_id} has the volume ${splitName(key).name}, and is ${status}`;
  if (shutdown_pause?.for_suspension === true)
    throw new AppError("project_suspended", `${what} since the suspension of its project`, {
      meta: { sandbox_id },
    });
  throw new AppError(code, what, { meta: { sandbox_id } });
}

export class DiskHolders {
  readonly #deps: HolderDeps;
  readonly #lock = new KeyedLock();
  /** The volume servers in each guest. A function ends its server after the present requests. */
  readonly #servers = new Map<() => Promise<void>, string>();

  constructor(deps: HolderDeps) {
    this.#deps = deps;
  }

  /**
   * Takes the disks of this node's volumes from guests that run no command: temporary guests, and
   * sandboxes whose main command is pending. Such guests get none of the disks until the work ends.
   * @param keys qualified names
   */
  async withDisksFree<T>(keys: readonly string[], work: () => Promise<T>): Promise<T> {
    const unlock = await this.#lockAll(keys);
    try {
      for (const key of keys) await this.#evict(key);
      return await work();
    } finally {
      for (const release of unlock.values()) release();
    }
  }

  /**
   * Keeps other guests from the disks that a sandbox is to get at its boot.
   * @returns the function that unlocks the disks, which may be called again
   */
  async lockForBoot(
    keys: readonly string[],
    { sandboxId, isShared, evicts }: BootOptions,
  ): Promise<() => void> {
    const unlock = await this.#lockAll(keys);
    const unlockAll = () => unlock.forEach((release) => release());
    try {
      for (const key of keys) {
        if (evicts) await this.#evict(key, { except: sandboxId, sparesServers: !isShared });
        // Starts that compete for no disk need not wait for each other.
        if (!isShared || !this.isFree(key)) unlock.get(key)?.();
      }
      return unlockAll;
    } catch (error) {
      unlockAll();
      throw error;
    }
  }

  /** A client may have started processes in a guest whose main command is pending. */
  async hasProcesses({ sandbox_id }: SandboxInfo): Promise<boolean> {
    return (await (await this.#openGuest(sandbox_id)).processes()).length > 0;
  }

  /**
   * See `TemporaryGuests.openVolume`.
   * @param startGuest called if no guest has the disk
   * @param endServer called before the disk goes to another guest; the caller then opens it again
   */
  async open(
    key: string,
    startGuest: () => Promise<SandboxInfo>,
    endServer?: () => Promise<void>,
  ): Promise<OpenVolume> {
    const { volumes, leases } = this.#deps;
    for (;;) {
      const holder = await this.#lock.run(key, async () => {
        volumes.require(key);
        const holders = this.#listHolders(key);
        const found = holders.find(({ status }) => status === "RUNNING") ?? holders[0];
        if (found !== undefined) assertRunning(found, key);
        const chosen = found ?? (await startGuest());
        if (endServer !== undefined) this.#servers.set(endServer, chosen.sandbox_id);
        return chosen;
      });
      const { sandbox_id: id, purpose } = holder;
      // A server finds the disk's next guest by itself, so it keeps only a temporary guest.
      const isLeased = endServer === undefined || purpose !== undefined;
      const endLease = isLeased ? await leases.take(id) : undefined;
      const release = async () => {
        if (endServer !== undefined) this.#servers.delete(endServer);
        await endLease?.();
      };
      try {
        const guest = await this.#openGuest(id);
        const { path = "", read_only = false } = findDisk(holder, key) ?? {};
        return { guest, root: path, isReadOnly: read_only, release };
      } catch (error) {
        await release();
        // A server leaves the retry to its mount, because the lock's holder may await its end.
        if (!isNotRunning(error) || endServer !== undefined) throw error;
      }
    }
  }

  /** Does not wait for the guest's own served mounts, which may be waiting for this guest. */
  #openGuest = (id: string) => this.#deps.sandboxes.openGuest(id, { resumes: false });

  #listHolders = (key: string): SandboxInfo[] =>
    this.#deps.sandboxes
      .listByVolume(key)
      .filter((info) => info.status !== "STOPPED" && findDisk(info, key));

  isFree = (key: string): boolean =>
    this.#deps.volumes.has(key) && this.#listHolders(key).length === 0;

  async #evict(
    key: string,
    { except, sparesServers }: { except?: string | undefined; sparesServers?: boolean } = {},
  ): Promise<void> {
    const { leases } = this.#deps;
    for (const holder of this.#listHolders(key)) {
      const { sandbox_id: id } = holder;
      if (id === except || !runsNoCommand(holder)) continue;
      const servers = [...this.#servers].flatMap(([end, guestId]) => (guestId === id ? end : []));
      if (sparesServers === true && servers.length > 0)
        throw sharedVolumeError(splitName(key).name, id);
      if (await this.#mayHaveProcesses(holder)) continue;
      await Promise.all(servers.map((end) => end()));
      await leases.awaitRelease(id, LEASE_WAIT_MS);
      await leases.evict(id);
    }
  }

  /** A guest that does not respond keeps its disks, unless it is temporary, starting or gone. */
  #mayHaveProcesses(holder: SandboxInfo): Promise<boolean> {
    const isTemporary = (holder.purpose ?? holder.lease) !== undefined;
    return this.hasProcesses(holder).catch(
      (error: unknown) => !isTemporary && !isNotRunning(error),
    );
  }

  /** Takes the locks in the order of the names, so that two callers never wait for each other. */
  async #lockAll(keys: readonly string[]): Promise<Map<string, () => void>> {
    const unlock = new Map<string, () => void>();
    for (const key of [...new Set(keys)].sort()) {
      const locked = new Promise<() => void>((resolve) => {
        void this.#lock.run(key, () => new Promise<void>(resolve));
      });
      unlock.set(key, await locked);
    }
    return unlock;
  }
}
