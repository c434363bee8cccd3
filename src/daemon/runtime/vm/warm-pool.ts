/**
 * Keeps VMs ready for a snapshot's state, so that a restore need not start a process. There is one
 * group for each snapshot, set of guest ports, network policy and limits. VMs that are taken are
 * replaced in the background.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { DriverSnapshot, GuestSpec, Log } from "../../../domain/index.ts";
import type { PortMap, PreparedVm } from "./hypervisor.ts";
import type { BackingSnapshot } from "./vm-folder.ts";

/** A VM in its own folder that has not loaded the snapshot's state yet. */
export interface WarmVm {
  readonly vm: PreparedVm;
  readonly ports: PortMap;
  readonly backing: BackingSnapshot;
  /** See `SnapshotRecord`. */
  readonly awaitsImage: boolean;
}

interface Group {
  readonly dir: string;
  readonly size: number;
  readonly start: (dir: string) => Promise<WarmVm>;
  /** Oldest first. Each promise settles when its process is ready. */
  readonly vms: Promise<WarmVm | undefined>[];
}

const groupKey = (snapshot: DriverSnapshot, guest: GuestSpec): string => {
  const ports = [...guest.exposedPorts].sort((a, b) => a - b);
  const { isolated = false, network, cpuMillis, limits } = guest;
  return JSON.stringify([snapshot.dir, ports, isolated, network, cpuMillis, limits]);
};

export class WarmPool {
  readonly #folder: string;
  readonly #log: Log;
  readonly #groups = new Map<string, Group>();
  /** Folders of processes that are starting and are not ready yet. */
  readonly #startingDirs = new Set<string>();
  #started = 0;
  #closed = false;

  /** @param folder exclusive folder for the folders of the warm VMs */
  constructor(folder: string, log: Log) {
    this.#folder = folder;
    this.#log = log;
  }

  /** Resolves when `size` processes are ready, or have failed to start. */
  async fill(
    snapshot: DriverSnapshot,
    guest: GuestSpec,
    size: number,
    start: (dir: string) => Promise<WarmVm>,
  ): Promise<void> {
    const key = groupKey(snapshot, guest);
    const vms = this.#groups.get(key)?.vms ?? [];
    const group: Group = { dir: snapshot.dir, size, start, vms };
    this.#groups.set(key, group);
    await Promise.all(vms.splice(size).map((one) => this.#end(one)));
    this.#refill(group);
    await Promise.all([...group.vms]);
  }

  /** Takes a process that is ready for the snapshot. Undefined when none is alive. */
  async take(snapshot: DriverSnapshot, guest: GuestSpec): Promise<WarmVm | undefined> {
    const group = this.#groups.get(groupKey(snapshot, guest));
    while (group !== undefined && group.vms.length > 0) {
      const next = group.vms.splice(0, 1);
      const [found] = await Promise.all(next);
      if (found?.vm.process.alive() === true) return found;
      await Promise.all(next.map((one) => this.#end(one)));
    }
    return undefined;
  }

  /**
   * Replaces the processes removed by `take`. Call it after the restore, so that the two do not
   * compete.
   */
  replenish(snapshot: DriverSnapshot, guest: GuestSpec): void {
    const group = this.#groups.get(groupKey(snapshot, guest));
    if (group !== undefined) this.#refill(group);
  }

  /** Ends all processes that are ready for the snapshot, and starts no new ones for it. */
  async drop(snapshotDir: string): Promise<void> {
    for (const [key, group] of [...this.#groups]) {
      if (group.dir === snapshotDir) await this.#remove(key);
    }
  }

  /** Undoes `fill`. The snapshot need not exist any more. */
  empty(snapshot: DriverSnapshot, guest: GuestSpec): Promise<void> {
    return this.#remove(groupKey(snapshot, guest));
  }

  async #remove(key: string): Promise<void> {
    const vms = this.#groups.get(key)?.vms.splice(0) ?? [];
    this.#groups.delete(key);
    await Promise.all(vms.map((one) => this.#end(one)));
  }

  /** Reports whether the folder is the pool's own, or one in which it starts a process now. */
  owns(dir: string): boolean {
    if (dir !== this.#folder) return this.#startingDirs.has(dir);
    // A process that was just taken from its group is still in the folder.
    return this.#groups.size > 0;
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const { dir } of [...this.#groups.values()]) await this.drop(dir);
  }

  #refill(group: Group): void {
    while (!this.#closed && group.vms.length < group.size) {
      const dir = join(this.#folder, String(++this.#started));
      this.#startingDirs.add(dir);
      const starting = group
        .start(dir)
        .finally(() => this.#startingDirs.delete(dir))
        .catch((error: unknown) => {
          this.#log.warn("a VM could not be started for the pool", { err: error });
          const at = group.vms.indexOf(starting);
          if (at >= 0) void group.vms.splice(at, 1);
          return undefined;
        });
      group.vms.push(starting);
    }
  }

  async #end(starting: Promise<WarmVm | undefined>): Promise<void> {
    const { vm } = (await starting) ?? {};
    if (vm === undefined) return;
    await vm.kill();
    await rm(vm.dir, { recursive: true, force: true });
  }
}
