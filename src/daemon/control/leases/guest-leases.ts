/**
 * Temporary guests. A lease keeps a guest that runs no command: the guest of a stopped sandbox, or
 * a sandbox with a `purpose`. The end of the last lease stops or deletes that guest.
 */
import {
  KeyedLock,
  type SandboxInfo,
  isAppError,
  isBootUnconfirmed,
  withTimeLimit,
  isPausedForSuspension,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { Release } from "../sandboxes/temporary-guests.ts";

export interface LeaseDeps extends NodeDeps<"clock" | "queues" | "hub" | "projectSuspensions"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "powerOff" | "update" | "remove" | "beginUse">;
}

export class GuestLeases {
  readonly #deps: LeaseDeps;
  /** By sandbox. Each promise resolves at the end of its lease. */
  readonly #open = new Map<string, Set<Promise<void>>>();
  /** The leases of stopped sandboxes. A boot would break their reads of the disk. */
  readonly #diskReads = new WeakSet<Promise<void>>();
  /** Held while a guest boots, ends, or starts its command. */
  readonly #lock = new KeyedLock();
  /** Ends the guests whose leases a crash or a move has cut off, and repeats failed ends. */
  readonly queue: WorkQueue;

  constructor(deps: LeaseDeps) {
    this.#deps = deps;
    this.queue = deps.queues.create({
      name: "guest-leases",
      retry: RETRY.bulk,
      list: () => deps.sandboxes.list().map(({ sandbox_id }) => sandbox_id),
      watch: () => [
        deps.hub.subscribe(({ type, subject, node_id }) => {
          if (type === "sandbox" && node_id === undefined && this.#find(subject)?.lease)
            this.queue.add(subject);
        }),
      ],
      isDue: (id) => this.#find(id)?.lease !== undefined && !this.isLeased(id),
      run: (id) => this.#endIfUnused(id),
    });
  }

  isLeased = (id: string): boolean => this.#open.has(id);

  /**
   * See `TemporaryGuests.lease`.
   * @param boot called if the sandbox is stopped
   */
  async take(id: string, boot?: () => Promise<unknown>): Promise<Release> {
    const listDiskReads = () =>
      [...(this.#open.get(id) ?? [])].filter((lease) => this.#diskReads.has(lease));
    for (;;) {
      const release = await this.#lock.run(id, async () => {
        if (boot !== undefined && this.#find(id)?.status === "STOPPED") {
          if (listDiskReads().length > 0) return undefined;
          await boot();
        }
        return this.#add(id);
      });
      if (release !== undefined) return release;
      // Without the lock, so that a slow reader delays no start of the command.
      await Promise.all(listDiskReads());
    }
  }

  /** Keeps the guest from being leased or ended while its command starts. */
  whileStarting<T>(id: string, work: () => Promise<T>): Promise<T> {
    return this.#lock.run(id, work, { operation: "start" });
  }

  /** Resolves when the present leases and their guest have ended, or after the time. */
  async awaitRelease(id: string, ms: number): Promise<void> {
    const wait = async () => {
      if (this.#lock.currentName(id) !== "start") await this.#lock.released(id);
      await Promise.all([...(this.#open.get(id) ?? [])]);
      if (this.#lock.currentName(id) !== "start") await this.#lock.released(id);
    };
    await withTimeLimit(wait(), { clock: this.#deps.clock, ms });
  }

  /** Ends a guest that runs no command, unless the guest is leased or is starting its command. */
  async evict(id: string): Promise<void> {
    // The lock's other holders may be waiting for a disk that the caller has locked.
    if (this.#lock.currentName(id) === "end") await this.#lock.released(id);
    if (!this.#lock.isBusy(id)) await this.#endIfUnused(id, { alsoPending: true });
  }

  #find = (id: string): SandboxInfo | undefined => this.#deps.sandboxes.list([id])[0];

  #add(id: string): Release {
    const leases = this.#open.get(id) ?? new Set();
    const { promise: ended, resolve } = Promise.withResolvers<undefined>();
    this.#open.set(id, leases.add(ended));
    if (this.#find(id)?.status === "STOPPED") this.#diskReads.add(ended);
    const endUse = this.#deps.sandboxes.beginUse(id);
    return async () => {
      if (!leases.delete(ended)) return;
      endUse();
      resolve(undefined);
      if (leases.size > 0) return;
      this.#open.delete(id);
      // The idle timeout deletes a sandbox with a purpose whose deletion has failed.
      await this.#endIfUnused(id).catch(() => this.queue.add(id));
    };
  }

  #endIfUnused(id: string, { alsoPending = false } = {}): Promise<void> {
    const { sandboxes } = this.#deps;
    const end = async () => {
      const info = this.#find(id);
      if (info === undefined || this.isLeased(id)) return;
      const { purpose, lease, status, main } = info;
      // A saved guest may have writes that its volume lacks. The guest ends after the resume.
      if (this.#deps.projectSuspensions?.holds(info) === true || isPausedForSuspension(info))
        return;
      if (purpose !== undefined) return sandboxes.remove(id, "the node, after its last lease");
      if (status === "PAUSED" || isBootUnconfirmed(info)) return;
      if (status === "RUNNING" && (lease !== undefined || (alsoPending && main?.pending === true)))
        await sandboxes.powerOff(id);
      if (lease === undefined) return;
      const policy = lease.restarts && { stop_requested: undefined };
      await sandboxes.update(id, () => ({ fields: { lease: undefined, ...policy } }));
    };
    return this.#lock.run(id, end, { operation: "end" }).catch((error: unknown) => {
      if (!isAppError(error, "sandbox_not_found")) throw error;
    });
  }
}
