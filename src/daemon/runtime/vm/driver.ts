/**
 * Runs real micro-VMs with the distribution's QEMU. All lasting state is on disk: each sandbox has
 * a folder with a record of its process, so that a new driver over the same folders finds it again.
 */
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  AppError,
  DRIVER_CAPABILITIES,
  toCapabilities,
  type ComponentVersions,
  type DriverEnd,
  type DriverProbe,
  type DriverSandbox,
  type DriverSnapshot,
  type DriverUse,
  type GuestAccess,
  type GuestLog,
  type GuestSpec,
  type LogPart,
  type Random,
  type ReadManifest,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { SandboxEnds } from "./exits.ts";
import { flattenDisk } from "../qemu/flatten.ts";
import { forkGuest } from "./fork.ts";
import { GuestClocks } from "./guest-clocks.ts";
import { GuestLinks } from "./agent-connections.ts";
import { QemuHost, type FoundQemu, type HostDeps } from "../qemu/host.ts";
import { endLeftovers } from "./leftovers.ts";
import { snapshotLive } from "./live-snapshot.ts";
import { endMachine, releaseMachine, type Machine } from "../qemu/machine.ts";
import { measureMemory } from "../qemu/memory.ts";
import { changeRules, networkOf } from "../qemu/network.ts";
import { Pauses } from "../qemu/pauses.ts";
import { Pool } from "./warm-pool.ts";
import { startWaiting, type Input, type RestoreDeps } from "./restore.ts";
import { rollBack } from "./rollback.ts";
import { RunningSandboxes } from "./running.ts";
import { writeVmRecord } from "./vm-folder.ts";
import { lackOf, readSnapshot, workFolder, type SnapshotRecord } from "./snapshot.ts";
import { alreadyExists, startSandbox, type RestoreInput } from "../qemu/starts.ts";
import { bootTemplate } from "./template-boot.ts";
import { exportFiles, importFiles, sameFiles } from "./transfer.ts";
import { measureUse } from "./usage.ts";
import { endVm } from "../qemu/vm-folder.ts";
import { assertDrives } from "../qemu/volume-drives.ts";
import { leaveVolumes, refuseVolumes, repairVolumes } from "./volumes.ts";
import { mountVolumes } from "../agent/guest-volumes.ts";
import { readCommandLog } from "../agent/command-log.ts";
import { warnUnlessFresh, type Greeting } from "./initialization.ts";
import type { Spawned } from "../qemu/vm-process.ts";

export interface QemuDeps extends HostDeps {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  readonly random: Random;
  readonly readManifest: ReadManifest;
}

/**
 * Below the sandboxes' folder, because a waiting machine's folder becomes a sandbox's by rename.
 */
const POOL_FOLDER = ".waiting";

export class QemuDriver implements RuntimeDriver {
  readonly name = "qemu";
  readonly capabilities = toCapabilities(DRIVER_CAPABILITIES);
  readonly #deps: QemuDeps;
  readonly #pool: Pool;
  readonly #host: QemuHost;
  readonly #closing = new AbortController();
  readonly #records = new Map<string, SnapshotRecord>();
  readonly #sandboxes: RunningSandboxes;
  readonly #links: GuestLinks;
  readonly #ends: SandboxEnds;
  readonly #pauses: Pauses;
  readonly #clocks: GuestClocks;
  /** Processes and work folders that this driver instance is using. */
  readonly #ownPids = new Set<number>();
  readonly #ownDirs = new Set<string>();

  /** @param found QEMU and the guest assets, or why no guest can be started now */
  constructor(deps: QemuDeps, found: FoundQemu | AppError) {
    this.#deps = deps;
    const { sandboxesDir, clock, random, log } = deps;
    this.#ends = new SandboxEnds((id) => join(sandboxesDir, id), clock);
    this.#sandboxes = new RunningSandboxes(sandboxesDir, clock, log, (id, process, qmp) => {
      this.#ends.adopt(id, process, qmp);
      // Its agent tells how its command ends.
      this.#clocks.soon(id);
    });
    this.#links = new GuestLinks(this.#sandboxes.folder, {
      clock,
      random,
      withQmp: (id, use) => this.#sandboxes.withQmp(id, use),
      onLinked: (id, linked) => this.#ends.hear(id, linked),
    });
    this.#clocks = new GuestClocks({
      clock: deps.clock,
      log: deps.log,
      ids: () => this.#sandboxes.known(),
      linkOf: async (sandboxId) => (await this.#links.of(sandboxId)).link,
    });
    this.#pauses = new Pauses({
      running: this.#sandboxes,
      links: this.#links,
      ends: this.#ends,
      clock,
      random,
      log,
      ownDirs: this.#ownDirs,
      restoreDeps: () => this.#restoreDeps(),
      take: (id, machine, greeting) => this.#take(id, machine, greeting),
    });
    this.#pool = new Pool(join(deps.sandboxesDir, POOL_FOLDER), deps.clock, deps.log);
    this.#host = new QemuHost(deps, found, this.#closing.signal);
  }

  /** Describes the driver without waiting for the trial boot. */
  detail(): string {
    return this.#host.detail();
  }

  /** Why no guest can be started now. Undefined when guests can be started. */
  failure(): string | undefined {
    return this.#host.failure();
  }

  probe(): Promise<DriverProbe> {
    return this.#host.probe();
  }

  versions(): Promise<ComponentVersions> {
    return this.#host.versions();
  }

  async makeSnapshot(
    input: { templateId: string; rootfsPath: string; guest: GuestSpec; dir: string },
    options: { signal?: AbortSignal; onLog?: GuestLog; onStep?: (step: string) => void } = {},
  ): Promise<DriverSnapshot> {
    const { clock } = this.#deps;
    const signal = this.#until(options.signal);
    signal.throwIfAborted();
    const { program, chosen } = await this.#host.chosen();
    const assets = await this.#host.assets();
    signal.throwIfAborted();
    return this.#writeSnapshot(input.dir, () =>
      bootTemplate({
        ...input,
        program,
        chosen,
        assets,
        clock,
        signal,
        cpu: this.#deps.cpu,
        random: this.#deps.random,
        versions: { ...assets.versions, extra: this.#host.recordedVersions() },
        onLog: options.onLog ?? (() => undefined),
        onStep: options.onStep ?? (() => undefined),
        onProcess: (spawned) => this.#own(spawned),
      }),
    );
  }

  /** Protects the work from `reap`, and forgets a snapshot that it has replaced. */
  async #writeSnapshot(dir: string, write: () => Promise<DriverSnapshot>) {
    const work = workFolder(dir);
    this.#ownDirs.add(work);
    try {
      const snapshot = await write();
      this.#records.delete(dir);
      await this.#pool.drop(dir);
      return snapshot;
    } finally {
      this.#ownDirs.delete(work);
    }
  }

  /** Returns a signal that aborts with the caller's, and when the driver is closed. */
  #until(signal: AbortSignal | undefined): AbortSignal {
    return AbortSignal.any([this.#closing.signal, ...(signal === undefined ? [] : [signal])]);
  }

  async removeSnapshot(snapshot: DriverSnapshot): Promise<void> {
    await this.#pool.drop(snapshot.dir);
    this.#records.delete(snapshot.dir);
    await rm(snapshot.dir, { recursive: true, force: true });
  }

  lackOf(snapshot: DriverSnapshot, mayBlock?: boolean): Promise<string | undefined> {
    return lackOf(snapshot, mayBlock);
  }

  async #record(snapshot: DriverSnapshot): Promise<SnapshotRecord> {
    const known = this.#records.get(snapshot.dir);
    if (known !== undefined) return known;
    const record = await readSnapshot(snapshot);
    this.#records.set(snapshot.dir, record);
    return record;
  }

  async #input({
    snapshot,
    guest,
    volumes = [],
  }: Pick<RestoreInput, "snapshot" | "guest" | "volumes">): Promise<Input> {
    const record = await this.#record(snapshot);
    return { snapshot, record, ports: guest.exposedPorts, ...networkOf(guest), volumes };
  }

  /** Programs and files for a guest that plays back a journal. */
  async #replayDeps() {
    const { program, chosen } = await this.#host.chosen();
    const onProcess = (spawned: Spawned) => this.#own(spawned);
    return {
      program,
      chosen,
      assets: await this.#host.assets(),
      clock: this.#deps.clock,
      onProcess,
    };
  }

  async #restoreDeps(): Promise<RestoreDeps> {
    const { clock, random } = this.#deps;
    const { program, chosen } = await this.#host.chosen();
    const onProcess = (spawned: Spawned) => this.#own(spawned);
    return { program, accelerator: chosen.accelerator, clock, random, onProcess };
  }

  /** Protects a process from `reap` until it ends. */
  #own({ id, ended }: Spawned): void {
    this.#ownPids.add(id.pid);
    void ended.then(() => this.#ownPids.delete(id.pid));
  }

  /** Memory and processors are those of the snapshot; the exposed ports are those of `guest`. */
  async restore(
    input: RestoreInput,
    options: { signal?: AbortSignal } = {},
  ): Promise<DriverSandbox> {
    const { clock, log } = this.#deps;
    const { sandboxId, snapshot, guest, dir, volumes = [] } = input;
    options.signal?.throwIfAborted();
    const began = clock.monotonic();
    if (this.#ownDirs.has(dir) || this.#sandboxes.get(sandboxId) !== undefined)
      throw alreadyExists(sandboxId);
    this.#ownDirs.add(dir);
    try {
      const drives = volumes.length === 0 ? [] : await this.#drivesFor(input, options.signal);
      const starting = {
        pool: this.#pool,
        log,
        restoreDeps: () => this.#restoreDeps(),
        inputOf: (one: RestoreInput) => this.#input(one),
      };
      const started = await startSandbox(starting, input, began);
      const { machine, ports, runningMs, origin, ...greeting } = started;
      const timings = { running_ms: Math.round(runningMs * 10) / 10 };
      const { id } = machine.process;
      const { templateId, snapshotId } = snapshot;
      const of = {
        ...(snapshotId === undefined ? { templateId } : { templateId, snapshotId }),
        ...(volumes.length === 0 ? {} : { volumes }),
      };
      const sandbox: DriverSandbox = { sandboxId, ...of, pid: id.pid, ports, timings };
      if (options.signal?.aborted === true) {
        await endMachine(machine, clock);
        await rm(dir, { recursive: true, force: true });
        throw options.signal.reason;
      }
      await writeVmRecord(dir, { process: id, sandbox, origin });
      this.#take(sandboxId, machine, greeting);
      if (volumes.length > 0) await this.#mount(sandbox, drives, guest);
      return sandbox;
    } finally {
      this.#ownDirs.delete(dir);
      this.#pool.replenish(snapshot, guest);
    }
  }

  /** @returns the guest's names for the drives of the volumes, which are ready to be mounted */
  async #drivesFor(
    { snapshot, volumes = [] }: RestoreInput,
    signal: AbortSignal | undefined,
  ): Promise<readonly string[]> {
    const { volumeDrives } = (await this.#record(snapshot)).shape;
    assertDrives(snapshot, volumeDrives, volumes);
    await repairVolumes(volumes, () => this.#replayDeps(), this.#until(signal));
    return volumeDrives;
  }

  async #mount(
    { sandboxId, volumes = [] }: DriverSandbox,
    drives: readonly string[],
    { user = "" }: GuestSpec,
  ): Promise<void> {
    try {
      const { link } = await this.#links.of(sandboxId);
      await mountVolumes(link, volumes, drives, user);
    } catch (error) {
      await this.stop(sandboxId);
      throw error;
    }
  }

  /** Uses a VM that has just begun to run as the sandbox's. */
  #take(sandboxId: string, machine: Machine, { linked, fresh }: Greeting): void {
    this.#sandboxes.set(sandboxId, machine);
    const { id, ended } = machine.process;
    this.#ends.watch(sandboxId, id.pid, ended, machine.qmp);
    this.#links.set(sandboxId, linked);
    this.#clocks.soon(sandboxId);
    warnUnlessFresh(sandboxId, machine, fresh, this.#deps);
  }

  async snapshotSandbox(
    { sandboxId, snapshotId, dir, sync }: Parameters<RuntimeDriver["snapshotSandbox"]>[0],
    options: Parameters<RuntimeDriver["snapshotSandbox"]>[1] = {},
  ): Promise<DriverSnapshot> {
    const { clock, random, log } = this.#deps;
    const work = workFolder(dir);
    return this.#sandboxes.alone(sandboxId, this.#until(options.signal), async (on) => {
      refuseVolumes(on.record.sandbox);
      this.#ownDirs.add(work);
      try {
        await this.#host.chosen();
        return await snapshotLive({
          ...on,
          snapshotId,
          dir,
          sync: sync === true,
          clock,
          random,
          log,
          vmDir: this.#sandboxes.folder(sandboxId),
          link: async () => (await this.#links.of(sandboxId, on.qmp)).link,
          extra: this.#host.recordedVersions(),
          onStep: options.onStep ?? (() => undefined),
        });
      } finally {
        this.#ownDirs.delete(work);
        // Its clock stood still with it.
        this.#clocks.soon(sandboxId);
      }
    });
  }

  async rollback(
    { sandboxId, snapshot, guest }: Parameters<RuntimeDriver["rollback"]>[0],
    options: Parameters<RuntimeDriver["rollback"]>[1] = {},
  ): Promise<DriverSandbox> {
    const { log } = this.#deps;
    const running = this.#sandboxes;
    // Nothing may be awaited before this, because operations run in the order of their calls.
    return running.alone(sandboxId, this.#until(options.signal), async (on) => {
      refuseVolumes(on.record.sandbox);
      const dirs = running.foldersOf(sandboxId);
      for (const dir of [dirs.next, dirs.gone]) this.#ownDirs.add(dir);
      try {
        const deps = await this.#restoreDeps();
        const input = await this.#input({ snapshot, guest });
        const onStep = options.onStep ?? (() => undefined);
        const onSwitch = (sandbox: DriverSandbox) => running.switching(sandbox);
        const back = await rollBack({ ...on, deps, input, dirs, log, onStep, onSwitch });
        const old = running.get(sandboxId)?.machine;
        if (old !== undefined) releaseMachine(old);
        this.#take(sandboxId, back.machine, back);
        return back.sandbox;
      } finally {
        for (const dir of [dirs.next, dirs.gone]) this.#ownDirs.delete(dir);
      }
    });
  }

  setNetwork(sandboxId: string, guest: GuestSpec): Promise<void> {
    return this.#sandboxes.alone(sandboxId, this.#closing.signal, ({ qmp, record }) => {
      const ports = Object.keys(record.sandbox.ports);
      return changeRules(qmp, this.#sandboxes.folder(sandboxId), guest, ports);
    });
  }

  pause: RuntimeDriver["pause"] = ({ sandboxId }, { signal } = {}) =>
    this.#pauses.pause(sandboxId, this.#until(signal));

  resume: RuntimeDriver["resume"] = ({ sandboxId, guest }, { signal } = {}) =>
    this.#pauses.resume(sandboxId, guest, this.#until(signal));

  fork(
    input: Parameters<RuntimeDriver["fork"]>[0],
    options: { signal?: AbortSignal } = {},
  ): Promise<readonly (DriverSandbox | Error)[]> {
    const deps = { ...this.#deps, ownDirs: this.#ownDirs };
    return forkGuest(this, deps, input, { signal: this.#until(options.signal) });
  }

  paused = (): Promise<readonly DriverSandbox[]> => this.#sandboxes.paused();

  async flattenSnapshot(
    { snapshot, to, keep = false }: Parameters<RuntimeDriver["flattenSnapshot"]>[0],
    options: { signal?: AbortSignal } = {},
  ): ReturnType<RuntimeDriver["flattenSnapshot"]> {
    this.#records.delete(snapshot.dir);
    const { readManifest } = this.#deps;
    const deps = { ...(await this.#replayDeps()), readManifest, keep };
    return flattenDisk(snapshot, to, deps, this.#until(options.signal));
  }

  exportSnapshot: RuntimeDriver["exportSnapshot"] = (snapshot, options = {}) =>
    exportFiles(snapshot, this.#deps.readManifest, options);

  copySnapshot: RuntimeDriver["copySnapshot"] = async (input, options) =>
    this.importSnapshot(await sameFiles(input), options);

  importSnapshot: RuntimeDriver["importSnapshot"] = (input, options = {}) =>
    this.#writeSnapshot(input.dir, () => importFiles(input, options.signal));

  clockOffset(sandboxId: string): number | undefined {
    return this.#clocks.offsetOf(sandboxId);
  }

  guest(sandboxId: string): Promise<GuestAccess> {
    return this.#links.guest(sandboxId);
  }

  commandLog(
    sandboxId: string,
    options: { onPart?: (part: LogPart) => void; signal?: AbortSignal } = {},
  ): Promise<LogPart> {
    return this.#links.commandLog(sandboxId, options);
  }

  watchEnds(listener: (sandboxId: string, pid: number) => void): void {
    this.#ends.listener = listener;
  }

  endOf = (sandboxId: string): Promise<DriverEnd> => this.#ends.of(sandboxId);
  measure = (sandboxId: string): Promise<DriverUse> =>
    measureUse(this.#sandboxes.folder(sandboxId), this.#sandboxes.get(sandboxId)?.pid);

  async stop(
    sandboxId: string,
    { onLog }: Parameters<RuntimeDriver["stop"]>[1] = {},
  ): Promise<void> {
    const { sandboxesDir, clock } = this.#deps;
    const dir = join(sandboxesDir, sandboxId);
    if (dirname(dir) !== sandboxesDir) return;
    await this.#sandboxes.interrupt(
      sandboxId,
      new AppError("sandbox_not_found", `sandbox ${sandboxId} is being stopped`),
    );
    const running = this.#sandboxes.get(sandboxId);
    await leaveVolumes(dir, async () => (await this.#links.of(sandboxId)).link, this.#deps);
    this.#sandboxes.delete(sandboxId);
    this.#ends.forget(sandboxId);
    await this.#links.close(sandboxId);
    if (running?.machine !== undefined) await endMachine(running.machine, clock);
    await endVm(sandboxesDir, sandboxId, clock);
    await onLog?.(await readCommandLog(dir));
    await rm(dir, { recursive: true, force: true });
  }

  list = (): Promise<readonly DriverSandbox[]> => this.#sandboxes.list();
  ended = (): Promise<readonly DriverSandbox[]> => this.#sandboxes.ended();

  async reap(known: ReadonlySet<string> = new Set()): Promise<readonly number[]> {
    const { stateDir } = this.#deps;
    const trialsDir = join(stateDir, "work");
    const sandboxes = new Set([...known, ...(await this.#sandboxes.ids())]);
    return endLeftovers({
      ...this.#deps,
      trialsDir,
      sandboxes,
      isOwnProcess: ({ pid, dir }) =>
        this.#ownPids.has(pid) || (this.#host.isTrying && dir.startsWith(`${trialsDir}/`)),
      isOwnFolder: (dir) => this.#ownDirs.has(dir) || this.#pool.owns(dir),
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
      ...this.#ownPids,
    ]);
    return { sandboxes: sandboxes.length, processes: pids, memoryBytes: bytes };
  }

  async warm(snapshot: DriverSnapshot, guest: GuestSpec, size: number): Promise<void> {
    if (size === 0) return this.#pool.empty(snapshot, guest);
    const deps = await this.#restoreDeps();
    const input = await this.#input({ snapshot, guest });
    await this.#pool.fill(snapshot, guest, size, (dir) => startWaiting(deps, input, dir));
  }

  async close(options: { keepSandboxes: boolean }): Promise<void> {
    this.#closing.abort(new AppError("daemon_draining", "the runtime driver is closed"));
    await this.#host.settled();
    await this.#pool.close();
    this.#clocks.close();
    await this.#links.closeAll();
    for (const sandboxId of this.#sandboxes.known()) {
      await this.#sandboxes.interrupt(sandboxId, this.#closing.signal.reason as Error);
      const { machine } = this.#sandboxes.get(sandboxId) ?? {};
      if (!options.keepSandboxes) await this.stop(sandboxId);
      else if (machine !== undefined) releaseMachine(machine);
      this.#sandboxes.delete(sandboxId);
    }
  }
}
