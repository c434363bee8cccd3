/**
 * Keeps VMs ready for a snapshot, so that a restore need not start a process. There is one group
 * for each snapshot, set of guest ports, network policy and limits. VMs that are taken are replaced
 * in the background, on processors that no start needs.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  type Clock,
  type DriverSnapshot,
  type GuestSpec,
  type Log,
  type PoolKind,
  toPoolKey,
} from "../../../domain/index.ts";
import type { PortMap, PreparedVm } from "../hypervisor.ts";
import type { ConnectedAgent } from "../guests/initialization.ts";
import type { BackingSnapshot } from "../folders/vm-folder.ts";

/**
 * The time of a first command, which should not compete with a new VM. A longer delay lets the pool
 * fall behind a client that starts one sandbox after another.
 */
const AFTER_START_MS = 40;
/** After a start on a quiet node, the pool waits longer before it starts a new VM. */
const SINGLE_START = { quietMs: 2_000, afterMs: 600 } as const;
/** A start waits this long for a VM that is not ready. Its guest may never get ready. */
const MAX_WAIT_MS = 2_000;
/** For this long after a start has waited, the pool also uses the processor that it leaves to guests. */
const BEHIND_MS = 2_000;

/** A suspended VM in its own folder. */
export interface WarmVm {
  readonly vm: PreparedVm;
  readonly ports: PortMap;
  readonly backing: BackingSnapshot;
  /** See `SnapshotRecord`. */
  readonly awaitsImage: boolean;
  /** Present when the guest has run. Otherwise the VM has not loaded the snapshot's state. */
  readonly agent?: ConnectedAgent;
}

type StartVm = (dir: string, signal: AbortSignal) => Promise<WarmVm>;

interface Entry {
  readonly dir: string;
  /** Settles when the process is ready. */
  readonly vm: Promise<WarmVm | undefined>;
  readonly ending: AbortController;
}

interface Group {
  readonly dir: string;
  size: number;
  start: StartVm;
  /** VMs that wait for a processor. A VM that fails is tried again only after the next start. */
  missing: number;
  /** Oldest first. */
  readonly entries: Entry[];
}

export interface PoolDeps {
  /** Has the folders of the warm VMs of all workers. */
  readonly folder: string;
  /** Begins the names of this pool's folders. */
  readonly prefix: string;
  /** No VM begins to start while this many VMs and sandboxes are starting. */
  readonly concurrency: number;
  readonly clock: Pick<Clock, "after" | "monotonic">;
  readonly log: Log;
}

export class WarmPool {
  readonly #deps: PoolDeps;
  readonly #groups = new Map<string, Group>();
  /** Folders of processes that are starting and are not ready yet. */
  readonly #startingDirs = new Set<string>();
  /** Callers of `fill` that wait for a change. */
  readonly #waiting: (() => void)[] = [];
  #sandboxStarts = 0;
  /** Those of the starts that wait for a VM, and so use no processor. */
  #waitingStarts = 0;
  #lastStartAt = -Infinity;
  #lastWaitAt = -Infinity;
  #started = 0;
  #closed = false;

  constructor(deps: PoolDeps) {
    this.#deps = deps;
  }

  /** Sets the size at once. Resolves when the processes are ready, or have failed to start. */
  async fill(snapshot: DriverSnapshot, guest: GuestSpec, size: number, start: StartVm) {
    if (this.#closed) return;
    const key = toPoolKey(snapshot, guest);
    const { dir } = snapshot;
    const group = this.#groups.get(key) ?? { dir, size, start, missing: 0, entries: [] };
    this.#groups.set(key, Object.assign(group, { size, start }));
    const surplus = group.entries.splice(size);
    this.#replenish(group);
    await Promise.all(surplus.map(endEntry));
    while (group.missing > 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    await Promise.all(group.entries.map(({ vm }) => vm));
  }

  /** Takes a process that is ready for the snapshot. Undefined when none is alive. */
  async take(snapshot: DriverSnapshot, guest: GuestSpec): Promise<WarmVm | undefined> {
    const group = this.#groups.get(toPoolKey(snapshot, guest));
    const entries = group?.entries ?? [];
    for (let next = entries.shift(); next !== undefined; next = entries.shift()) {
      const { ending } = next;
      const timer = this.#deps.clock.after(MAX_WAIT_MS, () => ending.abort());
      const found = await (this.#startingDirs.has(next.dir) ? this.#wait(next, group) : next.vm);
      timer.cancel();
      if (found !== undefined && isUsable(found)) return found;
      const isLate = ending.signal.aborted;
      await endEntry(next);
      if (isLate) break;
    }
    return undefined;
  }

  async #wait({ vm }: Entry, group: Group | undefined): Promise<WarmVm | undefined> {
    this.#lastWaitAt = this.#deps.clock.monotonic();
    this.#waitingStarts++;
    this.#replenish(group);
    return vm.finally(() => this.#waitingStarts--);
  }

  /** Counts the start of a sandbox. Call the result at its end, to replace what it has taken. */
  noteStart(): (kind: PoolKind | undefined) => void {
    const { clock } = this.#deps;
    const isSingle =
      this.#sandboxStarts++ === 0 && clock.monotonic() - this.#lastStartAt > SINGLE_START.quietMs;
    return (kind) => {
      this.#lastStartAt = clock.monotonic();
      clock.after(isSingle ? SINGLE_START.afterMs : AFTER_START_MS, () => {
        this.#sandboxStarts--;
        this.#replenish(kind && this.#groups.get(toPoolKey(kind.snapshot, kind.guest)));
      });
    };
  }

  /** Ends all processes that are ready for the snapshot, and starts no new ones for it. */
  async drop(snapshotDir: string): Promise<void> {
    const keys = [...this.#groups].filter(([, { dir }]) => dir === snapshotDir).map(([key]) => key);
    await Promise.all(keys.map((key) => this.#remove(key)));
  }

  /** Starts no VM, so the snapshot need not exist any more. */
  async shrink(snapshot: DriverSnapshot, guest: GuestSpec, size: number): Promise<void> {
    const key = toPoolKey(snapshot, guest);
    const group = this.#groups.get(key);
    if (group === undefined || size === 0) return this.#remove(key);
    const surplus = group.entries.splice(size);
    group.size = size;
    group.missing = Math.min(group.missing, size - group.entries.length);
    this.#notify();
    await Promise.all(surplus.map(endEntry));
  }

  async #remove(key: string): Promise<void> {
    const group = this.#groups.get(key);
    if (group === undefined) return;
    this.#groups.delete(key);
    group.missing = 0;
    this.#notify();
    await Promise.all(group.entries.splice(0).map(endEntry));
  }

  /** Reports whether the folder is the pool's own, or that of one of its processes. */
  owns(dir: string): boolean {
    const { folder, prefix } = this.#deps;
    if (dir !== folder) return dir.startsWith(join(folder, prefix));
    // A process that was just taken from its group is still in the folder.
    return this.#groups.size > 0 || this.#startingDirs.size > 0;
  }

  async close(): Promise<void> {
    this.#closed = true;
    await Promise.all([...this.#groups.keys()].map((key) => this.#remove(key)));
  }

  #replenish(group: Group | undefined): void {
    if (group !== undefined) group.missing = group.size - group.entries.length;
    const { clock, concurrency } = this.#deps;
    const limit = concurrency + Number(clock.monotonic() - this.#lastWaitAt < BEHIND_MS);
    while (this.#startingDirs.size + this.#sandboxStarts - this.#waitingStarts < limit) {
      const [emptiest] = [...this.#groups.values()]
        .filter(({ missing }) => missing > 0)
        .sort((a, b) => a.entries.length - b.entries.length);
      if (emptiest === undefined) break;
      this.#start(emptiest);
    }
    this.#notify();
  }

  #start(group: Group): void {
    const dir = join(this.#deps.folder, `${this.#deps.prefix}${++this.#started}`);
    const ending = new AbortController();
    this.#startingDirs.add(dir);
    group.missing--;
    const vm = group
      .start(dir, ending.signal)
      .then((started) => {
        // The first check is slow, and no start waits for it yet.
        started.vm.process.isOutdated();
        return started;
      })
      .catch((error: unknown) => {
        if (ending.signal.aborted) return undefined;
        this.#deps.log.warn("a VM could not be started for the pool", { err: error });
        const at = group.entries.findIndex((entry) => entry.ending === ending);
        if (at >= 0) group.entries.splice(at, 1);
        // The remaining VMs would most likely fail too.
        group.missing = 0;
        return undefined;
      })
      .finally(() => {
        this.#startingDirs.delete(dir);
        this.#replenish(undefined);
      });
    group.entries.push({ dir, vm, ending });
  }

  #notify(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** A VM may have waited for days, through an update of its host. */
const isUsable = ({ vm: { process }, agent }: WarmVm): boolean =>
  process.alive() && !process.isOutdated() && agent?.connection.isOpen !== false;

async function endEntry({ vm: starting, ending }: Entry): Promise<void> {
  ending.abort();
  const { vm } = (await starting) ?? {};
  if (vm === undefined) return;
  await vm.kill();
  await rm(vm.dir, { recursive: true, force: true });
}
