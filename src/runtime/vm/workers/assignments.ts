/**
 * Knows the worker of each sandbox. A sandbox stays with its worker until it is removed, so that
 * one thread orders all operations on it.
 */
import { lstatSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { isNoFile } from "../../../domain/index.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import { foldersIn } from "../folders/sandbox-folders.ts";
import { NEXT_PREFIX } from "../folders/vm-folder.ts";
import type { SandboxStatus } from "./node-services.ts";
import type { RemoteGuest } from "./remote-guest.ts";
import type { ServedDriver } from "./served-driver.ts";
import type { VmWorker } from "./vm-worker.ts";

export interface Assignment {
  worker: VmWorker;
  /** The calls and followers that need the assignment now. */
  users: number;
  /** False while the sandbox may have no folder. */
  exists: boolean;
  isAsleep: boolean;
  guest: RemoteGuest | undefined;
  status: SandboxStatus | undefined;
}

export type SandboxWork<T> = (remote: Remote<ServedDriver>, assignment: Assignment) => Promise<T>;

/** Returns the item with the lowest numbers, of which the first counts most. */
export function findLeast<T>(items: readonly T[], rank: (item: T) => readonly number[]): T {
  const isBefore = (a: readonly number[], b: readonly number[]) =>
    (a.map((number, at) => number - (b[at] ?? 0)).find((difference) => difference !== 0) ?? 0) < 0;
  return items.reduce((best, item) => (isBefore(rank(item), rank(best)) ? item : best));
}

export class Assignments {
  readonly #sandboxesDir: string;
  readonly #workers: readonly VmWorker[];
  readonly #assigned = new Map<string, Assignment>();
  #hasDiscovered = false;
  /** The thread that has listed the folders last, and the ids that have lost their worker since. */
  #lister: { readonly remote: Remote<ServedDriver>; readonly forgotten: string[] } | undefined;

  constructor(sandboxesDir: string, workers: readonly VmWorker[]) {
    this.#sandboxesDir = sandboxesDir;
    this.#workers = workers;
  }

  find = (sandboxId: string): Assignment | undefined => this.#assigned.get(sandboxId);

  /** Assigns the folders that have no worker yet. @throws Error when they cannot be listed */
  async discover(): Promise<void> {
    // Without a thread, the node has no sandbox, or has just started.
    const worker = this.#workers.find(({ isStarted }) => isStarted);
    if (worker === undefined) return this.#assignFolders(await foldersIn(this.#sandboxesDir));
    const take = (remote: Remote<ServedDriver>) => {
      const forgotten = this.#lister?.remote === remote ? this.#lister.forgotten : undefined;
      this.#lister = { remote, forgotten: [] };
      return remote.newFolders.take(forgotten);
    };
    this.#assignFolders(await worker.use(take));
  }

  /** False if the sandbox certainly has no folder, and no call is under way for it. */
  mayHave = (sandboxId: string): boolean =>
    !this.#hasDiscovered || this.#assigned.has(sandboxId) || this.#mayExist(sandboxId);

  /** @param choose finds the worker of a sandbox that has none */
  async use<T>(sandboxId: string, work: SandboxWork<T>, choose?: () => VmWorker): Promise<T> {
    const { assignment, release } = this.hold(sandboxId, choose);
    try {
      return await assignment.worker.use((remote) => work(remote, assignment));
    } finally {
      release();
    }
  }

  /** Keeps the sandbox with its worker until `release`, even if the sandbox does not exist. */
  hold(sandboxId: string, choose = this.#findLeastLoaded) {
    // A worker repairs what a crash has left only once, and only for its own sandboxes.
    if (!this.#hasDiscovered) this.#assignFolders(this.#listFoldersNow());
    const assignment = this.#assigned.get(sandboxId) ?? this.#add(sandboxId, choose(), false);
    assignment.users++;
    const release = (): void => {
      if (--assignment.users > 0 || (assignment.exists ||= this.#mayExist(sandboxId))) return;
      this.#assigned.delete(sandboxId);
      this.#lister?.forgotten.push(sandboxId);
      assignment.worker.unassign(sandboxId);
    };
    return { assignment, release };
  }

  /** Gives a sandbox that does not exist yet to another worker. @returns whether that was needed */
  move(sandboxId: string, worker: VmWorker): boolean {
    const assignment = this.#assigned.get(sandboxId);
    if (assignment === undefined || assignment.worker === worker) return false;
    if (assignment.exists || this.#mayExist(sandboxId)) return false;
    assignment.worker.unassign(sandboxId);
    assignment.worker = worker;
    worker.assign(sandboxId);
    return true;
  }

  readonly #findLeastLoaded = (): VmWorker =>
    findLeast(this.#workers, ({ sandboxes }) => [sandboxes.size]);

  #add(sandboxId: string, worker: VmWorker, exists: boolean): Assignment {
    const assignment = {
      worker,
      users: 0,
      exists,
      isAsleep: false,
      guest: undefined,
      status: undefined,
    };
    this.#assigned.set(sandboxId, assignment);
    worker.assign(sandboxId);
    return assignment;
  }

  #assignFolders(names: readonly string[]): void {
    for (const name of names) {
      // A crash during a swap may have left only the folder of a sandbox's next VM.
      const id = name.startsWith(NEXT_PREFIX) ? name.slice(NEXT_PREFIX.length) : name;
      if (id.startsWith(".") || this.#assigned.has(id) || !this.#mayExist(name)) continue;
      this.#add(id, this.#findLeastLoaded(), true);
    }
    this.#hasDiscovered = true;
  }

  #listFoldersNow(): string[] {
    try {
      const entries = readdirSync(this.#sandboxesDir, { withFileTypes: true });
      return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
    } catch (error) {
      if (isNoFile(error)) return [];
      throw error;
    }
  }

  #mayExist(name: string): boolean {
    if (name === "" || name.includes("/") || name === "." || name === "..") return false;
    try {
      return lstatSync(join(this.#sandboxesDir, name), { throwIfNoEntry: false }) !== undefined;
    } catch {
      return true;
    }
  }
}
