/**
 * Holds what the daemon keeps for each running VM: its connections, and the watches of its exit,
 * clock and memory. Operations get their sandbox here, and register each VM that they start.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type {
  Clock,
  DriverSandbox,
  Log,
  Random,
  ReadManifest,
  RuntimeDriver,
} from "../../../domain/index.ts";
import { removeDurably } from "../../../system/durable.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { readCommandLog } from "../../agent/log-files.ts";
import { writeKernelLog } from "../../agent/kernel-log.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { beingDeleted, findSandboxFolder } from "../folders/sandbox-folders.ts";
import { flush } from "../folders/snapshot-folders.ts";
import { endVm, readVmRecord, toSwapFolders, type SwapFolders } from "../folders/vm-folder.ts";
import { WorkFolders } from "../folders/work-folders.ts";
import { AgentConnections } from "../guests/agent-connections.ts";
import { GuestClocks } from "../guests/guest-clocks.ts";
import { warnUnlessInitialized, type Initialization } from "../guests/initialization.ts";
import { StartChanges } from "../guests/start-changes.ts";
import { detachVolumes } from "../guests/volumes.ts";
import type { OwnVm, Vm, VmDeps, RestoreDeps } from "../hypervisor.ts";
import { DiskReaders } from "../guests/disk-readers.ts";
import { CacheWatch } from "./cache-watch.ts";
import { SandboxExits } from "./exits.ts";
import { GuestDisks } from "./guest-disks.ts";
import { MemoryWatch } from "./memory-watch.ts";
import { RunningSandboxes, type Control, type Thaw } from "./running.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

export interface VmDriverDeps {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  /** Folder of snapshots that belong to no template. */
  readonly buildsDir?: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly queues: WorkQueues;
  readonly readManifest: ReadManifest;
  readonly worker: WorkerRole;
  /** Guests return their cache of files only when they are told to drop it. */
  readonly keepsCaches?: boolean | undefined;
}

/** What distinguishes one of the node's workers, and what it needs of the others. */
export interface WorkerRole {
  /** Whether the sandbox is this worker's. A worker leaves all other sandboxes alone. */
  readonly owns: (sandboxId: string) => boolean;
  /** This worker's share of the VMs that may start at once for the warm pool. */
  readonly poolConcurrency: number;
  /** Ends the warm VMs that any worker has for the snapshot in that folder. */
  readonly dropWarmVms: (snapshotDir: string) => Promise<void>;
  /** Resolves when the host has another node's base of that name, or no node has given it. */
  readonly fetchBase: (name: string) => Promise<void>;
  readonly onBasesChange: () => void;
  readonly onBasesRemoved: () => void;
  /** Returns the path of an empty file system for warm guests. */
  readonly prepareScratchDisk: () => Promise<string>;
}

/** A running sandbox whose lock the caller holds. */
export interface LiveSandbox extends Control, VmDeps {
  /** Connects to the agent, if it `supportsConnections`. */
  readonly connect: () => Promise<AgentConnection>;
  readonly agents: Pick<AgentConnections, "findReady">;
  readonly caches: Pick<CacheWatch, "reclaimForSave">;
  readonly random: Random;
  readonly onStep: (step: string) => void;
  /** Call this when the disks have got other files. */
  readonly noteDiskChange: () => void;
}

export interface OperationOptions {
  readonly signal?: AbortSignal | undefined;
  readonly onStep?: LiveSandbox["onStep"];
  readonly thaw?: Thaw | undefined;
}

/** The replacement of a sandbox's folder by that of its next VM. */
export interface Swap {
  readonly deps: RestoreDeps;
  readonly dirs: SwapFolders;
  /** Called just before the folders are swapped. The returned function is called afterwards. */
  readonly onSwitch: (sandbox: DriverSandbox) => () => void;
}

const ignore = (): void => undefined;

export class Supervisor {
  readonly deps: VmDriverDeps & VmDeps;
  readonly running: RunningSandboxes;
  readonly agents: AgentConnections;
  readonly exits: SandboxExits;
  readonly clocks: GuestClocks;
  readonly memory: MemoryWatch;
  readonly caches: CacheWatch;
  readonly disks: GuestDisks;
  readonly readers: DiskReaders;
  /** Folders of work in progress, which `reap` leaves alone. */
  readonly work = new WorkFolders();
  readonly startChanges = new StartChanges();
  readonly closing = new AbortController();
  /** Called for a sandbox that is being deleted, when its operations have ended. */
  onRemove: (sandboxId: string) => void = ignore;
  onDiskError: (sandboxId: string) => void = ignore;
  /** Gets the keys of `DriverLayers`. */
  onDiskChange: (key: string) => void = ignore;
  /** Sandboxes that are being deleted, which happens without their lock. */
  readonly removing = new Set<{ readonly sandboxId: string }>();

  constructor(deps: VmDriverDeps & VmDeps) {
    const { sandboxesDir, clock, random, log, queues } = deps;
    this.deps = deps;
    this.readers = new DiskReaders(deps);
    this.exits = new SandboxExits((id) => join(sandboxesDir, id), clock);
    this.running = new RunningSandboxes({
      ...deps,
      owns: deps.worker.owns,
      onAdopted: (id, process, vm) => {
        this.exits.adopt(id, process, vm);
        this.#logRefusals(id, vm);
        this.memory.follow(id);
        this.caches.schedule();
        this.disks.findSoon();
        vm.onDiskError(() => this.onDiskError(id));
        // This connects to the agent, which reports the command's exit status.
        this.clocks.soon(id);
      },
    });
    this.agents = new AgentConnections(this.running.folder, {
      clock,
      random,
      log,
      queues,
      isBusy: (id) => this.running.isBusy(id) || this.running.health.isKeptSuspended(id),
      isDiskFull: (id) => this.running.connectedVm(id)?.isDiskFull === true,
      diskNote: this.running.diskNote,
      openChannel: (id) => this.running.withVm(id, (vm) => vm.connectAgent()),
      onConnected: (id, agent) => this.exits.listenTo(id, agent),
    });
    this.clocks = new GuestClocks({
      queues,
      log,
      ids: () => this.running.known(),
      isRunning: (id) =>
        this.running.get(id) !== undefined && !this.running.health.isKeptSuspended(id),
      connect: (id) => this.connect(id),
      onResponse: (id) => this.running.health.confirmRunning(id),
    });
    const { running, agents, exits } = this;
    this.disks = new GuestDisks({
      ...deps,
      running,
      agents,
      exits,
      clocks: this.clocks,
      closing: this.closing.signal,
      isRemoving: (id) => [...this.removing].some(({ sandboxId }) => sandboxId === id),
    });
    this.caches = new CacheWatch({ ...deps, running, agents });
    this.memory = new MemoryWatch({
      ...deps,
      folder: this.running.folder,
      onExceeded: (id, exit) => this.exits.announce(id, exit),
    });
  }

  /** Returns a signal that aborts with the caller's, and when the driver is closed. */
  until(signal: AbortSignal | undefined): AbortSignal {
    return AbortSignal.any([this.closing.signal, ...(signal === undefined ? [] : [signal])]);
  }

  async connect(sandboxId: string): Promise<AgentConnection> {
    return (await this.agents.getResponsive(sandboxId)).connection;
  }

  /** @throws AppError driver_unavailable */
  async restoreDeps(): Promise<RestoreDeps> {
    const { hypervisor, clock, random, log } = this.deps;
    return { hypervisor, launcher: await hypervisor.launcher(), clock, random, log };
  }

  /**
   * Runs work on a running sandbox. Operations run in the order of these calls.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  withLive<T>(
    sandboxId: string,
    work: (live: LiveSandbox) => Promise<T>,
    { signal, onStep, thaw }: OperationOptions = {},
  ): Promise<T> {
    const withControl = (control: Control) => work(this.live(control, onStep));
    return this.running.withLock(sandboxId, this.until(signal), withControl, thaw);
  }

  /** Runs work that gives a sandbox another VM. The caller holds the sandbox's lock. */
  withSwap<T>(sandboxId: string, work: (swap: Swap) => Promise<T>): Promise<T> {
    const dirs = toSwapFolders(this.deps.sandboxesDir, sandboxId);
    const onSwitch = (sandbox: DriverSandbox) => this.running.folders.switching(sandbox);
    const swap = async () => work({ deps: await this.restoreDeps(), dirs, onSwitch });
    return this.work.during([dirs.next, dirs.gone], swap, { replaced: dirs.own });
  }

  /** Removes the folder that a swap has replaced. After a failure, `work` removes it later. */
  async removeReplaced(sandboxId: string, { gone }: SwapFolders): Promise<void> {
    try {
      await this.readers.close(sandboxId);
      // A power cut must not undo the swap once the new guest has synced anything.
      await flush(this.deps.sandboxesDir);
      await rm(gone, { recursive: true, force: true });
    } catch (err) {
      this.deps.log.warn("a sandbox's earlier files could not be removed", {
        sandbox_id: sandboxId,
        err,
      });
    }
  }

  /** Makes a VM that has just begun to run the sandbox's VM. */
  register(sandboxId: string, started: Initialization & { readonly vm: OwnVm }): void {
    const { vm, agent, confirmed } = started;
    this.running.get(sandboxId)?.own?.close();
    this.running.set(sandboxId, vm);
    this.exits.watch(sandboxId, vm.process.id.pid, vm.process.exited, vm);
    this.agents.set(sandboxId, agent);
    this.#logRefusals(sandboxId, vm);
    vm.onDiskError(() => this.onDiskError(sandboxId));
    this.memory.follow(sandboxId);
    this.caches.schedule();
    this.disks.findSoon();
    this.clocks.soon(sandboxId);
    warnUnlessInitialized(sandboxId, vm, confirmed, this.deps);
  }

  live(control: Control, onStep: LiveSandbox["onStep"] = ignore): LiveSandbox {
    const connect = () => this.connect(control.record.sandbox.sandboxId);
    const noteDiskChange = () => this.noteDiskChange(control.record.sandbox);
    const { agents, caches } = this;
    return { ...this.deps, ...control, agents, caches, connect, onStep, noteDiskChange };
  }

  /** A guest without a responding agent has no log that could take the message. */
  #logRefusals(sandboxId: string, vm: Vm): void {
    vm.onRefusal((message) => {
      // Connecting would adopt a VM that is being stopped.
      if (this.running.connectedVm(sandboxId) !== vm) return;
      this.connect(sandboxId)
        .then((connection) => writeKernelLog(connection, message))
        .catch(ignore);
    });
  }

  /** Call this when a sandbox's disks have got other files, or have lost their writer. */
  noteDiskChange({ sandboxId, volumes }: DriverSandbox): void {
    this.onDiskChange(sandboxId);
    for (const { path } of volumesFrom(this.running.folder(sandboxId), volumes))
      this.onDiskChange(path);
    this.deps.hypervisor.layeredDisks.deps.content.noteRelease();
  }

  remove: RuntimeDriver["remove"] = async (sandboxId, options) => {
    const entry = { sandboxId };
    this.removing.add(entry);
    await this.#remove(sandboxId, options).finally(() => this.removing.delete(entry));
  };

  #remove: RuntimeDriver["remove"] = async (sandboxId, { onLog } = {}) => {
    const { sandboxesDir, clock } = this.deps;
    const dir = findSandboxFolder(sandboxesDir, sandboxId);
    if (dir === undefined) return;
    await this.running.interrupt(sandboxId, beingDeleted(sandboxId));
    // The recovery may bring the folder back. Its failure must not prevent a deletion.
    await this.running.folders.recover().catch(ignore);
    await this.readers.close(sandboxId);
    // Only a running guest can flush its volumes.
    await this.disks.resume(sandboxId).catch(ignore);
    const running = this.running.get(sandboxId);
    const guest = {
      connect: () => this.connect(sandboxId),
      awaitPowerOff: () => this.exits.awaitPowerOff(sandboxId),
    };
    await detachVolumes(dir, guest, this.deps);
    this.running.delete(sandboxId);
    this.exits.forget(sandboxId);
    this.onRemove(sandboxId);
    this.agents.forgetLog(sandboxId);
    await this.agents.close(sandboxId);
    await running?.own?.kill();
    await endVm(this.deps.hypervisor, dir, clock);
    const record = await readVmRecord(dir);
    await onLog?.(await readCommandLog(dir));
    await removeDurably(dir);
    // A list may have found the VM again before it had ended.
    this.running.delete(sandboxId);
    if (record !== undefined) this.noteDiskChange(record.sandbox);
  };

  async close(reason: Error, keepSandboxes: boolean): Promise<void> {
    this.memory.close();
    this.caches.close();
    await this.readers.closeAll();
    this.clocks.close();
    await this.agents.closeAll();
    for (const sandboxId of this.running.known()) {
      await this.running.interrupt(sandboxId, reason);
      if (keepSandboxes) this.running.get(sandboxId)?.own?.close();
      else await this.remove(sandboxId);
      this.running.delete(sandboxId);
    }
  }
}
