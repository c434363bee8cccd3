/**
 * Keeps QEMU processes ready for a snapshot's state, so that a restore need not start one. There is
 * one shelf for each snapshot and set of guest ports. Processes that are taken are replaced in the
 * background.
 */
import { join } from "node:path";
import type { Clock, DriverSnapshot, GuestSpec, Log } from "../../../domain/index.ts";
import { endMachine } from "../qemu/machine.ts";
import { networkOf } from "../qemu/network.ts";
import type { Waiting } from "./restore.ts";
import { rm } from "node:fs/promises";

interface Shelf {
  readonly dir: string;
  readonly size: number;
  readonly start: (dir: string) => Promise<Waiting>;
  /** Oldest first. Each promise settles when its process is ready. */
  readonly waiting: Promise<Waiting | undefined>[];
}

const shelfKey = (snapshot: DriverSnapshot, guest: GuestSpec): string => {
  const ports = [...guest.exposedPorts].sort((a, b) => a - b);
  return JSON.stringify([snapshot.dir, ports, networkOf(guest)]);
};

export class Pool {
  readonly #folder: string;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #shelves = new Map<string, Shelf>();
  /** Folders of processes that are starting and do not wait yet. */
  readonly #startingDirs = new Set<string>();
  #started = 0;
  #closed = false;

  /** @param folder exclusive folder for the waiting processes' folders */
  constructor(folder: string, clock: Clock, log: Log) {
    this.#folder = folder;
    this.#clock = clock;
    this.#log = log;
  }

  /** Resolves when `size` processes are ready, or have failed to start. */
  async fill(
    snapshot: DriverSnapshot,
    guest: GuestSpec,
    size: number,
    start: (dir: string) => Promise<Waiting>,
  ): Promise<void> {
    const key = shelfKey(snapshot, guest);
    const waiting = this.#shelves.get(key)?.waiting ?? [];
    const shelf: Shelf = { dir: snapshot.dir, size, start, waiting };
    this.#shelves.set(key, shelf);
    await Promise.all(waiting.splice(size).map((one) => this.#end(one)));
    this.#refill(shelf);
    await Promise.all([...shelf.waiting]);
  }

  /** Takes a process that is ready for the snapshot. Undefined when none is alive. */
  async take(snapshot: DriverSnapshot, guest: GuestSpec): Promise<Waiting | undefined> {
    const shelf = this.#shelves.get(shelfKey(snapshot, guest));
    while (shelf !== undefined && shelf.waiting.length > 0) {
      const next = shelf.waiting.splice(0, 1);
      const [found] = await Promise.all(next);
      if (found?.machine.process.alive() === true) return found;
      await Promise.all(next.map((one) => this.#end(one)));
    }
    return undefined;
  }

  /**
   * Replaces the processes removed by `take`. Call it after the restore, so that the two do not
   * compete.
   */
  replenish(snapshot: DriverSnapshot, guest: GuestSpec): void {
    const shelf = this.#shelves.get(shelfKey(snapshot, guest));
    if (shelf !== undefined) this.#refill(shelf);
  }

  /** Ends all processes that wait for the snapshot, and starts no new ones for it. */
  async drop(snapshotDir: string): Promise<void> {
    for (const [key, shelf] of [...this.#shelves]) {
      if (shelf.dir === snapshotDir) await this.#remove(key);
    }
  }

  /** Undoes `fill`. The snapshot need not exist any more. */
  empty(snapshot: DriverSnapshot, guest: GuestSpec): Promise<void> {
    return this.#remove(shelfKey(snapshot, guest));
  }

  async #remove(key: string): Promise<void> {
    const waiting = this.#shelves.get(key)?.waiting.splice(0) ?? [];
    this.#shelves.delete(key);
    await Promise.all(waiting.map((one) => this.#end(one)));
  }

  /** Reports whether the folder is the pool's own, or one in which it starts a process now. */
  owns(dir: string): boolean {
    if (dir !== this.#folder) return this.#startingDirs.has(dir);
    // A process that was just taken from its shelf is still in the folder.
    return this.#shelves.size > 0;
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const { dir } of [...this.#shelves.values()]) await this.drop(dir);
  }

  #refill(shelf: Shelf): void {
    while (!this.#closed && shelf.waiting.length < shelf.size) {
      const dir = join(this.#folder, String(++this.#started));
      this.#startingDirs.add(dir);
      const starting = shelf
        .start(dir)
        .finally(() => this.#startingDirs.delete(dir))
        .catch((error: unknown) => {
          this.#log.warn("a VM could not be started for the pool", { err: error });
          const at = shelf.waiting.indexOf(starting);
          if (at >= 0) void shelf.waiting.splice(at, 1);
          return undefined;
        });
      shelf.waiting.push(starting);
    }
  }

  async #end(starting: Promise<Waiting | undefined>): Promise<void> {
    const waiting = await starting;
    if (waiting === undefined) return;
    await endMachine(waiting.machine, this.#clock);
    await rm(waiting.machine.dir, { recursive: true, force: true });
  }
}
