/**
 * The runtime driver over a hypervisor. All lasting state is on disk: each sandbox has a folder
 * with a record of its process, so that a new driver over the same folders finds it again.
 */
import { rm } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import {
  AppError,
  assertCapability,
  isAppError,
  toGuestSize,
  type Clock,
  type DriverCapabilities,
  type DriverMoves,
  type DriverVolumes,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestSpec,
  type Log,
  type Random,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import type { AgentConnection } from "../agent/agent-connection.ts";
import { readCommandLog } from "../agent/command-log.ts";
import { enterImage } from "../agent/guest-machine.ts";
import { mountVolumes } from "../agent/guest-volumes.ts";
import { writeKernelLog } from "../agent/kernel-log.ts";
import { AgentConnections } from "./guests/agent-connections.ts";
import { BaseSnapshots, findTemplateClass } from "./starts/base-snapshots.ts";
import { volumesFrom } from "./folders/data-paths.ts";
import { DiskReaders } from "./operations/disk-readers.ts";
import { snapshotDisk } from "./operations/disk-snapshot.ts";
import { SandboxExits } from "./supervision/exits.ts";
import { forkGuest } from "./operations/fork.ts";
import { GuestClocks } from "./guests/guest-clocks.ts";
import { bindHostPorts } from "./starts/host-ports.ts";
import type { Hypervisor, OwnVm, RestoreConfig, SnapshotRecord, Vm } from "./hypervisor.ts";
import { startImageCommand } from "./starts/image-start.ts";
import { warnUnlessInitialized, type Initialization } from "./guests/initialization.ts";
import { endLeftovers } from "./folders/leftovers.ts";
import { snapshotLive, type LiveSandbox } from "./snapshots/live-snapshot.ts";
import { createVmMoves } from "./operations/moves.ts";
import { maxSize } from "./guests/machine-size.ts";
import { MemoryWatch } from "./supervision/memory-watch.ts";
import { pauseDisk, pauseGuest, resumeGuest } from "./operations/pause.ts";
import { endProcess } from "./process-id.ts";
import { keepSize, resizeGuest } from "./operations/resize.ts";
import { restartGuest } from "./operations/restart.ts";
import {
  startSandbox,
  startWarmVm,
  type RestoreDeps,
  type RestoreInput,
} from "./starts/restore.ts";
import { rollBack } from "./operations/rollback.ts";
import { RunningSandboxes, type Control } from "./supervision/running.ts";
import { alreadyExists, beingStopped, findSandboxFolder } from "./folders/sandbox-folders.ts";
import { SleepingSandboxes } from "./operations/sleep.ts";
import { restoreSized } from "./starts/sized-restore.ts";
import { roundTiming, snapshotIds, workFolder } from "./folders/snapshot-folders.ts";
import { readSnapshot, verifySnapshot } from "./snapshots/snapshot.ts";
import { findStoppedDisk } from "./folders/stopped-disk.ts";
import { bootTemplate } from "./snapshots/template-boot.ts";
import { copyFiles, exportFiles, importFiles } from "./snapshots/transfer.ts";
import { measureMemory, measureUsage } from "./supervision/usage.ts";
import {
  endVm,
  hasSavedMemory,
  tidyPaused,
  writeVmRecord,
  type SwapFolders,
} from "./folders/vm-folder.ts";
import { createLiveVolumes, growOrWarn } from "./operations/live-volumes.ts";
import { assertDrives, detachVolumes, refuseVolumes, repairVolumes } from "./guests/volumes.ts";
import { WarmPool, type WarmVm } from "./starts/warm-pool.ts";
import { untilAborted } from "./within.ts";
import { WorkFolders } from "./folders/work-folders.ts";

export interface VmDriverDeps {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  /** Folder of snapshots that belong to no template. */
  readonly buildsDir?: string;
  /** The data directory. The hypervisor may run VMs in its subfolder `work`. */
  readonly stateDir: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly readManifest: ReadManifest;
}

/** Below the sandboxes' folder, because a warm VM's folder becomes a sandbox's by rename. */
const POOL_FOLDER = ".waiting";
/** There too, because sandboxes link its files. Earlier releases remove it as a leftover. */
const BASES_FOLDER = ".bases";

type Restart = NonNullable<RuntimeDriver["restart"]>;

const ignore = (): void => undefined;

export class VmDriver implements RuntimeDriver {
  readonly name: RuntimeDriver["name"];
  readonly capabilities: DriverCapabilities;
  readonly sleep: SleepingSandboxes;
  readonly moves: DriverMoves;
  readonly volumes: DriverVolumes = createLiveVolumes((id, work) =>
    this.#sandboxes.withLock(id, this.#closing.signal, (control) => work(this.#live(control))),
  );
  readonly #deps: VmDriverDeps;
  readonly #hypervisor: Hypervisor;
  readonly #pool: WarmPool;
  readonly #closing = new AbortController();
  readonly #records = new Map<string, SnapshotRecord>();
  readonly #sandboxes: RunningSandboxes;
  readonly #agents: AgentConnections;
  readonly #exits: SandboxExits;
  readonly #clocks: GuestClocks;
  readonly #readers: DiskReaders;
  readonly #bases: BaseSnapshots;
  readonly #memory: MemoryWatch;
  /** Folders of work in progress, which `reap` leaves alone. */
  readonly #folders = new WorkFolders();

  constructor(deps: VmDriverDeps, hypervisor: Hypervisor) {
    this.name = hypervisor.format.driver;
    this.capabilities = hypervisor.capabilities;
    this.#deps = deps;
    this.#hypervisor = hypervisor;
    const { sandboxesDir, clock, random, log } = deps;
    this.#exits = new SandboxExits((id) => join(sandboxesDir, id), clock);
    this.#sandboxes = new RunningSandboxes({
      hypervisor,
      sandboxesDir,
      clock,
      log,
      onAdopted: (id, process, vm) => {
        this.#exits.adopt(id, process, vm);
        this.#logRefusals(id, vm);
        this.#memory.follow(id);
        this.#endCapture(id, vm).catch(ignore);
        // This connects to the agent, which reports the command's exit status.
        this.#clocks.soon(id);
      },
    });
    this.#agents = new AgentConnections(this.#sandboxes.folder, {
      clock,
      random,
      log,
      isBusy: this.#sandboxes.isBusy,
      openChannel: (id) => this.#sandboxes.withVm(id, (vm) => vm.connectAgent()),
      onConnected: (id, agent) => this.#exits.listenTo(id, agent),
    });
    this.#clocks = new GuestClocks({
      clock,
      log,
      ids: () => this.#sandboxes.known(),
      connect: (id) => this.#connect(id),
      onResponse: (id) => this.#sandboxes.confirmRunning(id),
    });
    this.sleep = new SleepingSandboxes({
      sandboxes: this.#sandboxes,
      agents: this.#agents,
      log,
      pause: (id, signal, save) => this.#pause(id, signal, save),
    });
    this.#pool = new WarmPool({
      folder: join(sandboxesDir, POOL_FOLDER),
      concurrency: Math.max(1, availableParallelism() - 1),
      clock,
      log,
    });
    this.#readers = new DiskReaders({ ...deps, hypervisor });
    this.moves = createVmMoves({
      hypervisor,
      sandboxesDir,
      folders: this.#folders,
      stop: (id, onLog) => this.stop(id, { onLog }),
      withLock: (id, work) => this.#sandboxes.withFolderLock(id, this.#closing.signal, work),
      snapshot: (id, dir, signal) =>
        this.#sandboxes.withLock(id, this.#until(signal), async (control) => {
          await hypervisor.launcher();
          const sync = control.record.sandbox.volumes !== undefined;
          const wanted = { snapshotId: "move", dir, sync };
          return snapshotLive(this.#live(control), wanted).finally(() => this.#clocks.soon(id));
        }),
    });
    const closing = this.#closing.signal;
    this.#bases = new BaseSnapshots({
      ...deps,
      hypervisor,
      closing,
      dir: join(sandboxesDir, BASES_FOLDER),
    });
    this.#memory = new MemoryWatch({
      hypervisor,
      clock,
      log,
      folder: this.#sandboxes.folder,
      onExceeded: (id, exit) => this.#exits.announce(id, exit),
    });
  }

  probe: RuntimeDriver["probe"] = () => this.#hypervisor.probe();
  versions: RuntimeDriver["versions"] = () => this.#hypervisor.versions();
  isolation = () => this.#hypervisor.isolation();

  makeSnapshot: RuntimeDriver["makeSnapshot"] = async (input, options = {}) => {
    const { clock, random } = this.#deps;
    const { onLog = ignore, onStep = ignore } = options;
    const hypervisor = this.#hypervisor;
    const signal = this.#until(options.signal);
    signal.throwIfAborted();
    const launcher = await hypervisor.launcher();
    const assets = await hypervisor.assets();
    signal.throwIfAborted();
    const versions = hypervisor.snapshotVersions({ ...assets.versions, extra: {} });
    const deps = { hypervisor, launcher, assets, versions, clock, random };
    const boot = () => bootTemplate({ ...input, ...deps, signal, onLog, onStep });
    const sizeClass = input.usesBase === true ? findTemplateClass(input.guest) : undefined;
    if (sizeClass === undefined) return this.#writeSnapshot(input.dir, boot);
    return this.#writeSnapshot(input.dir, () =>
      this.#bases.link({ ...input, sizeClass }, { signal, onStep }).catch((error: unknown) => {
        if (!isAppError(error, "size_unavailable")) throw error;
        onStep(`this node has no base snapshot, so the image is booted: ${error.message}`);
        return boot();
      }),
    );
  };

  /** Forgets a snapshot that the work has replaced. */
  #writeSnapshot(dir: string, write: () => Promise<DriverSnapshot>): Promise<DriverSnapshot> {
    return this.#folders.during([workFolder(dir)], async () => {
      const snapshot = await write();
      this.#records.delete(dir);
      await this.#pool.drop(dir);
      return snapshot;
    });
  }

  #swapping<T>({ own, next, gone }: SwapFolders, more: string[], work: () => Promise<T>) {
    return this.#folders.during([next, gone, ...more], work, { replaced: own });
  }

  /** Returns a signal that aborts with the caller's, and when the driver is closed. */
  #until(signal: AbortSignal | undefined): AbortSignal {
    return AbortSignal.any([this.#closing.signal, ...(signal === undefined ? [] : [signal])]);
  }

  async #connect(sandboxId: string) {
    return (await this.#agents.getResponsive(sandboxId)).connection;
  }

  async removeSnapshot(snapshot: DriverSnapshot): Promise<void> {
    await this.#pool.drop(snapshot.dir);
    this.#records.delete(snapshot.dir);
    await rm(snapshot.dir, { recursive: true, force: true });
  }

  verifySnapshot(snapshot: DriverSnapshot, mayBlock?: boolean): Promise<string | undefined> {
    return verifySnapshot(this.#hypervisor.format, snapshot, mayBlock);
  }

  async #record(snapshot: DriverSnapshot): Promise<SnapshotRecord> {
    const known = this.#records.get(snapshot.dir);
    if (known !== undefined) return known;
    const record = await readSnapshot(snapshot);
    this.#records.set(snapshot.dir, record);
    return record;
  }

  async #restoreConfig({
    snapshot,
    guest,
    volumes = [],
  }: Pick<RestoreInput, "snapshot" | "guest" | "volumes">): Promise<RestoreConfig> {
    const record = await this.#record(snapshot);
    const guestPorts = guest.exposedPorts;
    return { snapshot, record, network: guest, resources: guest, guestPorts, volumes };
  }

  /** @throws AppError driver_unavailable */
  async #restoreDeps(): Promise<RestoreDeps> {
    const { clock, random, log } = this.#deps;
    const hypervisor = this.#hypervisor;
    return { hypervisor, launcher: await hypervisor.launcher(), clock, random, log };
  }

  restore: RuntimeDriver["restore"] = async (input, options = {}) => {
    const { snapshot, sizing } = input;
    // The restore itself reports a record that cannot be read.
    const record = sizing && (await this.#record(snapshot).catch(ignore));
    if (sizing === undefined || record === undefined) return this.#restore(input, options);
    const scratchDir = join(this.#deps.sandboxesDir, `.sized-${this.#deps.random.uuid()}`);
    const signal = this.#until(options.signal);
    const restore = (chosen: DriverSnapshot) =>
      this.#restore({ ...input, snapshot: chosen }, options);
    return this.#folders
      .during([scratchDir, workFolder(scratchDir)], () =>
        restoreSized({
          snapshot,
          record,
          size: toGuestSize(input.guest),
          sizing,
          bases: this.#bases,
          scratchDir,
          signal,
          restore,
        }),
      )
      .finally(() => this.#records.delete(scratchDir));
  };

  /** Without `sizing`, a guest that has its image keeps the size of its snapshot. */
  #restore: RuntimeDriver["restore"] = async (input, { signal, onRefusal } = {}) => {
    const { sandboxId, snapshot, guest, dir, volumes = [] } = input;
    signal?.throwIfAborted();
    const began = this.#deps.clock.monotonic();
    if (this.#folders.isUsed(dir) || this.#sandboxes.get(sandboxId) !== undefined) {
      throw alreadyExists(sandboxId);
    }
    const endUse = this.#folders.use([dir], { isKept: true });
    const onEnded = this.#pool.noteStart(snapshot, guest);
    try {
      const drives = volumes.length === 0 ? [] : await this.#prepareVolumes(input, signal);
      const readConfig = () => this.#restoreConfig(input);
      const deps = { ...(await this.#restoreDeps()), pool: this.#pool, readConfig };
      const started = await startSandbox(deps, input, began);
      const { vm, ports, backing } = started;
      const { id } = vm.process;
      const sandbox: DriverSandbox = {
        sandboxId,
        ...snapshotIds(snapshot),
        ...(volumes.length === 0 ? {} : { volumes }),
        pid: id.pid,
        ports,
        timings: { running_ms: roundTiming(started.runningMs) },
      };
      if (signal?.aborted === true) {
        await vm.kill();
        await rm(dir, { recursive: true, force: true });
        throw signal.reason;
      }
      const record = { process: id, sandbox, origin: backing };
      await writeVmRecord(dir, record);
      this.#register(sandboxId, started);
      if (onRefusal !== undefined) vm.onRefusal(onRefusal);
      const control = { record, vm, agent: undefined, signal: this.#until(signal) };
      const timings = await this.#complete(input, started, drives, control);
      return { ...sandbox, timings: { ...sandbox.timings, ...timings }, maxSize: maxSize(backing) };
    } finally {
      endUse();
      onEnded();
    }
  };

  /** @returns the guest's names for the drives of the volumes, which are ready to be mounted */
  async #prepareVolumes(
    { snapshot, volumes = [] }: RestoreInput,
    signal: AbortSignal | undefined,
  ): Promise<readonly string[]> {
    assertCapability(this, "volumes");
    const { volumeDrives } = (await this.#record(snapshot)).machine;
    assertDrives(snapshot, volumeDrives, volumes);
    await repairVolumes(volumes, this.#hypervisor, this.#until(signal));
    return volumeDrives;
  }

  /**
   * Gives a restored guest what its snapshot lacks: size, image, volumes and command, in that
   * order. Stops the sandbox on failure.
   * @returns the durations of the steps
   */
  async #complete(
    { sandboxId, guest, sizing, volumes = [], isIdle = false }: RestoreInput,
    { ports, awaitsImage }: WarmVm,
    drives: readonly string[],
    control: Control,
  ): Promise<Record<string, number>> {
    const { clock } = this.#deps;
    const { signal } = control;
    const timings: Record<string, number> = {};
    const step = async (name: string, work: (connection: AgentConnection) => Promise<void>) => {
      const began = clock.monotonic();
      await untilAborted(this.#connect(sandboxId).then(work), signal);
      timings[`${name}_ms`] = roundTiming(clock.monotonic() - began);
    };
    try {
      if (awaitsImage || sizing !== undefined) {
        await step("size", () => this.#resize(control, guest, { isNew: true }));
      }
      if (awaitsImage) await step("mount", enterImage);
      if (volumes.length > 0) {
        await mountVolumes(await this.#connect(sandboxId), volumes, drives, guest.user ?? "");
        await this.#growVolumes(control.record.sandbox, control.vm, signal);
      }
      if (awaitsImage) {
        const agent = await this.#agents.get(sandboxId);
        const onMain = () => this.#exits.listenTo(sandboxId, agent);
        await step("command", (connection) =>
          startImageCommand({ connection, guest, isIdle, ports, clock, signal, onMain }),
        );
      }
      return timings;
    } catch (error) {
      await this.stop(sandboxId);
      throw error;
    }
  }

  resize = (sandboxId: string, guest: GuestSpec): Promise<void> =>
    this.#sandboxes.withLock(sandboxId, this.#closing.signal, (control) =>
      this.#resize(control, guest, { isNew: false }),
    );

  #resize(control: Control, guest: GuestSpec, options: { isNew: boolean }): Promise<void> {
    const follow = () => this.#memory.follow(control.record.sandbox.sandboxId);
    return resizeGuest(this.#live(control), guest, options).finally(follow);
  }

  #growVolumes(sandbox: DriverSandbox, vm: Vm, signal: AbortSignal): Promise<void> {
    const connect = () => this.#connect(sandbox.sandboxId);
    return growOrWarn({ ...this.#deps, record: { sandbox }, vm, connect, signal });
  }

  /** After a daemon has died in a volume's snapshot, the VM would go on saving clusters. */
  async #endCapture(sandboxId: string, vm: Vm): Promise<void> {
    if (!(await vm.hasCapture())) return;
    await this.#sandboxes.withLock(sandboxId, this.#closing.signal, (now) => now.vm.settleDisk());
  }

  /** Makes a VM that has just begun to run the sandbox's VM. */
  #register(sandboxId: string, started: Initialization & { readonly vm: OwnVm }): void {
    const { vm, agent, confirmed } = started;
    this.#sandboxes.set(sandboxId, vm);
    this.#exits.watch(sandboxId, vm.process.id.pid, vm.process.exited, vm);
    this.#agents.set(sandboxId, agent);
    this.#logRefusals(sandboxId, vm);
    this.#memory.follow(sandboxId);
    this.#clocks.soon(sandboxId);
    warnUnlessInitialized(sandboxId, vm, confirmed, this.#deps);
  }

  #live(control: Control, onStep: LiveSandbox["onStep"] = ignore): LiveSandbox {
    const { clock, random, log } = this.#deps;
    const connect = () => this.#connect(control.record.sandbox.sandboxId);
    return { ...control, hypervisor: this.#hypervisor, connect, clock, random, log, onStep };
  }

  snapshotSandbox: RuntimeDriver["snapshotSandbox"] = (input, { signal, onStep } = {}) => {
    const { sandboxId, snapshotId, dir, sync = false, boot: guest } = input;
    const takenDir = join(this.#deps.sandboxesDir, `.disk-${sandboxId}`);
    return this.#sandboxes.withLock(sandboxId, this.#until(signal), async (control) => {
      refuseVolumes(control.record.sandbox);
      return this.#folders.during([workFolder(dir), takenDir, workFolder(takenDir)], async () => {
        try {
          if (guest !== undefined) {
            const wanted = { snapshotId, dir, takenDir, guest };
            return await snapshotDisk(
              await this.#restoreDeps(),
              this.#live(control, onStep),
              wanted,
            );
          }
          // The snapshot's versions are known only when VMs can be started.
          await this.#hypervisor.launcher();
          return await snapshotLive(this.#live(control, onStep), { snapshotId, dir, sync });
        } finally {
          // The guest's clock stood still while it was suspended.
          this.#clocks.soon(sandboxId);
        }
      });
    });
  };

  rollback: RuntimeDriver["rollback"] = (input, { signal, onStep = ignore } = {}) => {
    const { sandboxId, snapshot, guest } = input;
    const running = this.#sandboxes;
    // Nothing may be awaited before this, because operations run in the order of their calls.
    return running.withLock(sandboxId, this.#until(signal), async (control) => {
      refuseVolumes(control.record.sandbox);
      const dirs = running.swapFolders(sandboxId);
      return this.#swapping(dirs, [], async () => {
        const deps = await this.#restoreDeps();
        const config = await this.#restoreConfig({ snapshot, guest }).catch((cause: unknown) => {
          const what = `sandbox ${sandboxId} could not be rolled back`;
          throw new AppError("restore_failed", what, { cause });
        });
        const onSwitch = (sandbox: DriverSandbox) => running.switching(sandbox);
        const replacement = await rollBack({ ...control, deps, config, dirs, onStep, onSwitch });
        running.get(sandboxId)?.own?.close();
        this.#register(sandboxId, replacement);
        const live = { ...this.#live(control), vm: replacement.vm };
        return {
          ...replacement.sandbox,
          maxSize: await keepSize(live, config.record.machine, guest),
        };
      });
    });
  };

  async setNetwork(sandboxId: string, guest: GuestSpec): Promise<void> {
    assertCapability(this, "networkRules");
    await this.#sandboxes.withLock(sandboxId, this.#closing.signal, ({ vm, record }) =>
      vm.setNetwork(guest, record.sandbox.ports),
    );
  }

  bindPorts = (sandboxId: string, hostPorts: ReadonlyMap<number, number>) =>
    this.#sandboxes.withLock(sandboxId, this.#closing.signal, (control) =>
      bindHostPorts(control, hostPorts),
    );

  listUnfiltered(): readonly string[] {
    return this.#sandboxes.known().filter((id) => {
      const vm = this.#connectedVm(id);
      return vm?.closed.aborted === false && vm.isUnfiltered();
    });
  }

  #connectedVm(sandboxId: string): Vm | undefined {
    const { own, adopted } = this.#sandboxes.get(sandboxId) ?? {};
    return own ?? adopted;
  }

  /** A guest without a responding agent has no log that could take the message. */
  #logRefusals(sandboxId: string, vm: Vm): void {
    vm.onRefusal((message) => {
      // Connecting would adopt a VM that is being stopped.
      if (this.#connectedVm(sandboxId) !== vm) return;
      this.#connect(sandboxId)
        .then((connection) => writeKernelLog(connection, message))
        .catch(ignore);
    });
  }

  pause: RuntimeDriver["pause"] = ({ sandboxId, isDiskOnly = false }, { signal } = {}) =>
    this.#pause(sandboxId, signal, (live) =>
      isDiskOnly ? pauseDisk(live) : pauseGuest(live, () => this.#agents.hold(sandboxId)),
    );

  #pause(
    sandboxId: string,
    signal: AbortSignal | undefined,
    save: (live: LiveSandbox) => Promise<void>,
  ): Promise<DriverSandbox> {
    const { clock, log } = this.#deps;
    const running = this.#sandboxes;
    return running.withLock(sandboxId, this.#until(signal), async (control) => {
      const began = clock.monotonic();
      await save(this.#live(control));
      // The VM exits now; do not report the sandbox as stopped.
      this.#exits.forget(sandboxId);
      const own = running.get(sandboxId)?.own;
      await this.#agents.park(sandboxId, () => endProcess(control.record.process, clock));
      own?.close();
      running.delete(sandboxId);
      const dir = running.folder(sandboxId);
      await tidyPaused(this.#hypervisor.format, dir).catch((error: unknown) => {
        const fields = { sandbox_id: sandboxId, err: error };
        log.warn("files that a paused sandbox does not need could not be removed", fields);
      });
      const { pid: _exited, ...sandbox } = control.record.sandbox;
      return { ...sandbox, timings: { pausing_ms: Math.round(clock.monotonic() - began) } };
    });
  }

  resume: RuntimeDriver["resume"] = ({ sandboxId, guest, boots = false }, options = {}) => {
    const running = this.#sandboxes;
    return running.withPausedLock(
      sandboxId,
      this.#until(options.signal),
      async (record, signal) => {
        const dirs = running.swapFolders(sandboxId);
        if (boots || !(await hasSavedMemory(dirs.own))) {
          const volumes = volumesFrom(dirs.own, record.sandbox.volumes);
          return this.#restart({ sandboxId, guest, volumes }, signal);
        }
        return this.#swapping(dirs, [], async () => {
          const deps = await this.#restoreDeps();
          const onSwitch = (sandbox: DriverSandbox) => running.switching(sandbox);
          const resume = { deps, record, guest, dirs, signal, onSwitch };
          const resumed = await this.sleep.resume(sandboxId, (wake) =>
            resumeGuest(
              { ...resume, wake, beforeRun: options.beforeRun },
              this.#agents.unpark(sandboxId),
            ),
          );
          this.#register(sandboxId, resumed);
          await rm(dirs.gone, { recursive: true, force: true }).catch((error: unknown) => {
            const fields = { sandbox_id: sandboxId, err: error };
            deps.log.warn("the state of a resumed sandbox could not be removed", fields);
          });
          await this.#growVolumes(record.sandbox, resumed.vm, signal);
          return resumed.sandbox;
        });
      },
    );
  };

  restart: Restart = (input, options = {}) =>
    this.#sandboxes.withFolderLock(input.sandboxId, this.#until(options.signal), (signal) =>
      this.#restart(input, signal),
    );

  /** The caller holds the sandbox's lock. */
  #restart(input: Parameters<Restart>[0], signal: AbortSignal): Promise<DriverSandbox> {
    const { sandboxId, guest, volumes = [], isIdle = false } = input;
    const running = this.#sandboxes;
    const dirs = running.swapFolders(sandboxId);
    const bootDir = join(this.#deps.sandboxesDir, `.boot-${sandboxId}`);
    return this.#swapping(dirs, [bootDir, workFolder(bootDir)], async () => {
      const disk = await findStoppedDisk(this.#hypervisor, sandboxId, dirs.own);
      const deps = await this.#restoreDeps();
      await repairVolumes(volumes, this.#hypervisor, signal);
      // Until the earlier connection is closed, it may still append to the log.
      await this.#agents.close(sandboxId);
      const onSwitch = (sandbox: DriverSandbox) => running.switching(sandbox);
      const wanted = { deps, disk, guest, volumes, isIdle, dirs, bootDir, signal, onSwitch };
      const started = await restartGuest(wanted);
      running.get(sandboxId)?.own?.close();
      this.#register(sandboxId, started);
      try {
        await this.#readers.close(sandboxId);
        await rm(dirs.gone, { recursive: true, force: true });
      } catch (error) {
        const fields = { sandbox_id: sandboxId, err: error };
        deps.log.warn("the earlier disk of a started sandbox could not be removed", fields);
      }
      try {
        if (volumes.length > 0) {
          const user = isIdle ? "" : (guest.user ?? "");
          await mountVolumes(await this.#connect(sandboxId), volumes, started.drives, user);
          await this.#growVolumes({ ...started.sandbox, volumes }, started.vm, signal);
        }
      } catch (error) {
        // Unlike `stop`, this keeps the disk.
        await started.vm.kill();
        throw error;
      }
      return started.sandbox;
    });
  }

  stoppedFiles = (sandboxId: string) => this.#readers.files(sandboxId);

  fork: RuntimeDriver["fork"] = (input, { signal } = {}) => {
    const deps = { ...this.#deps, folders: this.#folders };
    return forkGuest(this, deps, input, { signal: this.#until(signal) });
  };

  flattenSnapshot: RuntimeDriver["flattenSnapshot"] = (input, { signal } = {}) => {
    const { snapshot, to, keep = false } = input;
    this.#records.delete(snapshot.dir);
    return this.#hypervisor.flatten({ snapshot, to, keep }, this.#until(signal));
  };

  exportSnapshot: RuntimeDriver["exportSnapshot"] = (snapshot, options = {}) => {
    const { sandboxesDir, random, readManifest } = this.#deps;
    const scratchDir = join(sandboxesDir, `.export-${random.uuid()}`);
    const deps = { hypervisor: this.#hypervisor, readManifest, scratchDir, folders: this.#folders };
    return exportFiles(deps, snapshot, options);
  };

  copySnapshot: RuntimeDriver["copySnapshot"] = (input, { signal } = {}) =>
    this.#writeSnapshot(input.dir, () => copyFiles(this.#hypervisor.format, input, signal));

  importSnapshot: RuntimeDriver["importSnapshot"] = (input, { signal } = {}) =>
    this.#writeSnapshot(input.dir, () => importFiles(this.#hypervisor.format, input, signal));

  clockOffset = (sandboxId: string): number | undefined => this.#clocks.offset(sandboxId);
  guest: RuntimeDriver["guest"] = (sandboxId) => this.#agents.guest(sandboxId);

  commandLog: RuntimeDriver["commandLog"] = (sandboxId, options) =>
    this.#agents.commandLog(sandboxId, options);

  watchExits(listener: (sandboxId: string, pid: number) => void): void {
    this.#exits.listener = listener;
  }

  exitStatus = (sandboxId: string) => this.#exits.status(sandboxId);

  measure = (sandboxId: string) =>
    measureUsage(this.#sandboxes.folder(sandboxId), this.#sandboxes.get(sandboxId)?.pid);

  async measureSave(sandboxId: string): Promise<number> {
    const pid = this.#sandboxes.get(sandboxId)?.pid;
    if (pid === undefined) throw new Error(`sandbox ${sandboxId} does not run`);
    return this.#hypervisor.measureSave(pid, this.#sandboxes.folder(sandboxId));
  }

  takeTraffic = async (sandboxId: string) => {
    const api = await this.#agents.takeTraffic(sandboxId);
    const network = await this.#connectedVm(sandboxId)?.traffic();
    return network === undefined ? { api } : { api, network };
  };

  stop: RuntimeDriver["stop"] = async (sandboxId, { onLog } = {}) => {
    const { sandboxesDir, clock } = this.#deps;
    const dir = findSandboxFolder(sandboxesDir, sandboxId);
    if (dir === undefined) return;
    await this.#sandboxes.interrupt(sandboxId, beingStopped(sandboxId));
    await this.#readers.close(sandboxId);
    const running = this.#sandboxes.get(sandboxId);
    await detachVolumes(dir, () => this.#connect(sandboxId), this.#deps);
    this.#sandboxes.delete(sandboxId);
    this.#exits.forget(sandboxId);
    this.sleep.forget(sandboxId);
    this.#agents.dropFollowers(sandboxId);
    await this.#agents.close(sandboxId);
    await running?.own?.kill();
    await endVm(this.#hypervisor, dir, clock);
    await onLog?.(await readCommandLog(dir));
    await rm(dir, { recursive: true, force: true });
  };

  list: RuntimeDriver["list"] = async () => {
    await this.#folders.removeEnded();
    return (await this.#sandboxes.list()).map((sandbox) => {
      const note = sandbox.note ?? this.#agents.note(sandbox.sandboxId);
      return note === undefined ? sandbox : { ...sandbox, note };
    });
  };

  paused: RuntimeDriver["paused"] = () => this.#sandboxes.paused();
  ended: RuntimeDriver["ended"] = () => this.#sandboxes.ended();

  async reap(known: ReadonlySet<string> = new Set()): Promise<readonly number[]> {
    await this.#bases.collect();
    return endLeftovers({
      ...this.#deps,
      hypervisor: this.#hypervisor,
      scratchDir: join(this.#deps.stateDir, "work"),
      sandboxes: new Set([...known, ...(await this.#sandboxes.ids())]),
      isOwnFolder: (dir) =>
        this.#folders.isUsed(dir) ||
        this.#pool.owns(dir) ||
        this.#bases.owns(dir) ||
        this.#readers.owns(dir),
    });
  }

  /**
   * `memoryBytes` divides shared pages among the processes that share them, so that the sum is the
   * memory really used.
   */
  async usage() {
    const sandboxes = await this.list();
    const { pids, bytes } = await measureMemory([
      ...sandboxes.map(({ pid }) => pid ?? 0),
      ...this.#hypervisor.ownPids(),
    ]);
    return { sandboxes: sandboxes.length, processes: pids, memoryBytes: bytes };
  }

  async warm(snapshot: DriverSnapshot, guest: GuestSpec, size: number): Promise<void> {
    if (size === 0) return this.#pool.empty(snapshot, guest);
    // Nothing may be awaited before the size is set, because the last call counts.
    const needs = Promise.all([this.#restoreDeps(), this.#restoreConfig({ snapshot, guest })]);
    const filling = this.#pool.fill(snapshot, guest, size, async (dir, signal) =>
      startWarmVm(...(await needs), dir, signal),
    );
    await Promise.all([needs, filling]);
  }

  async close(options: { keepSandboxes: boolean }): Promise<void> {
    const reason = new AppError("daemon_draining", "the runtime driver is closed");
    this.#closing.abort(reason);
    await this.#hypervisor.close(reason);
    await this.#pool.close();
    await this.#bases.close();
    this.#memory.close();
    await this.#readers.closeAll();
    this.#clocks.close();
    this.sleep.close();
    await this.#agents.closeAll();
    for (const sandboxId of this.#sandboxes.known()) {
      await this.#sandboxes.interrupt(sandboxId, reason);
      if (options.keepSandboxes) this.#sandboxes.get(sandboxId)?.own?.close();
      else await this.stop(sandboxId);
      this.#sandboxes.delete(sandboxId);
    }
  }
}
