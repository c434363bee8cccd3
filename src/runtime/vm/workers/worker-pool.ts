/** The node's workers, what they share, and the recovery after a worker's death. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  backoffMs,
  type Clock,
  type DriverSandbox,
  type Log,
  type Random,
} from "../../../domain/index.ts";
import type { FileContentStore } from "../../../storage/index.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import { removeAbandonedImages } from "../../disk/scratch-images.ts";
import type { NodeLocks } from "../../disk/shared-locks.ts";
import { DigestCache } from "../../memory/digest-cache.ts";
import { endLeftovers } from "../folders/leftovers.ts";
import { BASES_FOLDER, foldersIn, isDriverWork } from "../folders/sandbox-folders.ts";
import type { HypervisorHost } from "../hypervisor.ts";
import { Assignments, findLeast } from "./assignments.ts";
import { LogFollowers } from "./log-followers.ts";
import type { WorkerEvents } from "./node-services.ts";
import type { ServedDriver } from "./served-driver.ts";
import { VmWorker, type StartWorker } from "./vm-worker.ts";
import { WarmShares } from "./warm-shares.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

/** An empty file system, on which warm guests take the steps of a start. */
const SCRATCH = { name: "scratch.ext4", freeBytes: 16 * 1_048_576 } as const;
const RECOVERY = { firstMs: 100, maxMs: 10_000 };
/** A worker that has lived this long is replaced without a pause. */
const STABLE_MS = 30_000;

export interface WorkerPoolDeps {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  /** Folder of snapshots that belong to no template. */
  readonly buildsDir?: string;
  /** The folders of the images of volumes and of their snapshots. */
  readonly volumeDirs?: readonly string[];
  /** The data directory. The hypervisor may run VMs in its subfolder `work`. */
  readonly stateDir: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly queues: WorkQueues;
  readonly layeredDisks: LayeredDisks;
  /** Those that `layeredDisks` has. */
  readonly locks: NodeLocks;
  readonly content: FileContentStore;
  /** Writes an empty ext4 file system with that much free space. */
  readonly makeFileSystem: (path: string, freeBytes: number, random: Random) => Promise<void>;
}

type Work<T> = (remote: Remote<ServedDriver>) => Promise<T>;

export class WorkerPool {
  readonly workers: readonly VmWorker[];
  readonly assignments: Assignments;
  readonly warm: WarmShares<VmWorker>;
  readonly followers: LogFollowers;
  readonly listeners: Omit<
    WorkerEvents,
    "onStatus" | "onBasesRemoved" | "dropWarmVms" | "prepareScratchDisk"
  > = {
    onExit: () => undefined,
    onDiskChange: () => undefined,
    wake: () => Promise.resolve(),
    fetchBase: () => Promise.resolve(),
    onBasesChange: () => undefined,
    repair: () => Promise.resolve(),
  };
  /** The sandboxes whose status says so. */
  readonly unfiltered = new Set<string>();
  readonly #deps: WorkerPoolDeps;
  readonly #host: HypervisorHost;
  readonly #deaths = new Map<VmWorker, { readonly at: number; readonly inRow: number }>();
  /** By the worker's index. */
  readonly #recoveries: WorkQueue;
  #scratch: Promise<string> | undefined;
  #pressure = 0;

  constructor(deps: WorkerPoolDeps, host: HypervisorHost, count: number, start: StartWorker) {
    const { log, clock, content, locks, queues, sandboxesDir } = deps;
    const shared = {
      log,
      content,
      start,
      locks,
      queues,
      macs: deps.layeredDisks.deps.macs,
      digests: new DigestCache(clock),
      events: this.#createEvents(),
      onStart: (worker: VmWorker, remote: Remote<ServedDriver>) => {
        const asleep = [...worker.sandboxes].filter((id) => this.assignments.find(id)?.isAsleep);
        remote.driver.adoptSleepers.notify(asleep);
        remote.driver.caches.setPressure.notify(this.#pressure);
      },
      onDeath: (worker: VmWorker) => this.#replace(worker),
    };
    this.#deps = deps;
    this.#host = host;
    this.workers = Array.from({ length: count }, (_, index) => new VmWorker(index, shared));
    this.#recoveries = queues.start({
      name: "worker-recovery",
      concurrency: count,
      retry: RECOVERY,
      run: (index) => {
        const worker = this.workers[Number(index)];
        return worker && this.#recover(worker);
      },
    });
    this.assignments = new Assignments(sandboxesDir, this.workers);
    this.warm = new WarmShares(this.workers);
    this.followers = new LogFollowers(this.assignments, { clock, queues });
  }

  /** Runs work that concerns no sandbox. A further thread starts only if the others are busy. */
  useAny<T>(work: Work<T>): Promise<T> {
    return findLeast(this.workers, (worker) => [worker.calls, Number(!worker.isStarted)]).use(work);
  }

  /** Runs work in each worker that has a thread or a sandbox. */
  useAll<T>(work: Work<T>): Promise<T[]> {
    const active = this.workers.filter(
      ({ isStarted, sandboxes }) => isStarted || sandboxes.size > 0,
    );
    return Promise.all(active.map((worker) => worker.use(work)));
  }

  /** Implements `DriverCaches.setPressure`, also for the threads that start later. */
  setPressure(pressure: number): void {
    if (pressure === this.#pressure) return;
    this.#pressure = pressure;
    for (const { remote } of this.workers) remote?.driver.caches.setPressure.notify(pressure);
  }

  /** Joins the workers' lists, after each folder has got a worker. */
  async list(work: Work<readonly DriverSandbox[]>): Promise<readonly DriverSandbox[]> {
    await this.assignments.discover();
    const lists = await this.useAll(work);
    const all = lists.flat();
    return lists.length < 2 ? all : all.sort((a, b) => (a.sandboxId < b.sandboxId ? -1 : 1));
  }

  /** Lets a node without base snapshots start no thread for them. */
  async hasBases(): Promise<boolean> {
    return (
      (await foldersIn(join(this.#deps.sandboxesDir, BASES_FOLDER)).catch(() => [])).length > 0
    );
  }

  /** Implements `RuntimeDriver.reap`. @param isKnown for a name in the sandboxes' folder, which stays */
  async reap(isKnown: (sandboxId: string) => boolean): Promise<readonly number[]> {
    const { stateDir, volumeDirs = [], layeredDisks } = this.#deps;
    const living = new Set(
      (await this.list(({ list }) => list())).map((sandbox) => sandbox.sandboxId),
    );
    const isInUse = async (dir: string, pid?: number): Promise<boolean> =>
      this.#host.isTrialFolder(dir) ||
      (await this.useAll(({ driver }) => driver.isInUse(dir, pid))).includes(true);
    const reaped = await endLeftovers({
      ...this.#deps,
      hypervisor: this.#host,
      scratchDir: join(stateDir, "work"),
      isSandbox: (id) => isKnown(id) || living.has(id),
      isInUse,
    });
    for (const dir of volumeDirs) await removeAbandonedImages(layeredDisks, dir);
    return reaped;
  }

  async close(options: { keepSandboxes: boolean }): Promise<void> {
    const reason = new AppError("daemon_draining", "the runtime driver is closed");
    this.followers.close();
    void this.#recoveries.stop();
    const closing = [
      this.#host.close(reason),
      ...this.workers.map((worker) => worker.close(options, reason)),
    ];
    await Promise.allSettled(closing);
    await Promise.all(closing);
  }

  #createEvents(): WorkerEvents {
    return {
      onExit: (sandboxId, pid) => this.listeners.onExit(sandboxId, pid),
      onDiskChange: (key) => this.listeners.onDiskChange(key),
      wake: (sandboxId) => this.listeners.wake(sandboxId),
      fetchBase: (name) => this.listeners.fetchBase(name),
      onBasesChange: () => this.listeners.onBasesChange(),
      onBasesRemoved: () => {
        this.listeners.onBasesChange();
        // A stopped sandbox may still link the memory of such a base.
        for (const { sandboxes } of this.workers)
          for (const id of sandboxes) this.listeners.onDiskChange(id);
      },
      repair: (digest) => this.listeners.repair(digest),
      dropWarmVms: (dir) => this.warm.drop(dir),
      prepareScratchDisk: () => this.#prepareScratchDisk(),
      onStatus: (changes) => {
        for (const [id, status] of changes) {
          const assignment = this.assignments.find(id);
          if (assignment !== undefined) assignment.status = status;
          this.unfiltered[status.isUnfiltered ? "add" : "delete"](id);
        }
      },
    };
  }

  /** Each daemon writes the file anew, so it needs no flush and no check. */
  #prepareScratchDisk(): Promise<string> {
    const { sandboxesDir, makeFileSystem, random } = this.#deps;
    const path = join(sandboxesDir, BASES_FOLDER, SCRATCH.name);
    const write = async () => {
      await rm(path, { force: true });
      await makeFileSystem(path, SCRATCH.freeBytes, random);
      return path;
    };
    return (this.#scratch ??= write().catch((error: unknown) => {
      this.#scratch = undefined;
      throw error;
    }));
  }

  #replace(worker: VmWorker): void {
    const { clock } = this.#deps;
    const [last, at] = [this.#deaths.get(worker), clock.monotonic()];
    const death = {
      at,
      inRow: last !== undefined && at - last.at < STABLE_MS ? last.inRow + 1 : 0,
    };
    this.#deaths.set(worker, death);
    for (const id of worker.sandboxes) {
      Object.assign(this.assignments.find(id) ?? {}, { guest: undefined, status: undefined });
      this.unfiltered.delete(id);
    }
    const key = String(worker.index);
    if (death.inRow === 0) this.#recoveries.hurry(key);
    else this.#recoveries.addAfter(backoffMs(RECOVERY, death.inRow), key);
  }

  /** Does for one worker's sandboxes what the daemon's start does for all. */
  async #recover(worker: VmWorker): Promise<void> {
    // The list repairs interrupted operations, and connects to the VMs.
    await worker.use(({ list }) => list());
    this.followers.resume((id) => worker.sandboxes.has(id));
    await this.reap((name) => !isDriverWork(name));
    this.warm.refill(worker);
    for (const id of worker.sandboxes) this.listeners.onDiskChange(id);
  }
}
