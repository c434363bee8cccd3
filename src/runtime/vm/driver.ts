/**
 * The part of the runtime driver that runs in a worker, for that worker's sandboxes. All lasting
 * state is on disk: each sandbox has a folder with a record of its process, so that a new worker
 * over the same folders finds it again.
 */
import {
  AppError,
  assertCapability,
  ChangeSource,
  surveyDriver,
  type DriverBases,
  type DriverLayers,
  type DriverMoves,
  type DriverSandbox,
  type DriverSleep,
  type RuntimeDriver,
  type Sighting,
} from "../../domain/index.ts";
import type { AgentClient } from "../agent/agent-client.ts";
import { volumesFrom } from "./folders/data-paths.ts";
import { hasSavedMemory, isPaused, readVmRecord, requireVmRecord } from "./folders/vm-folder.ts";
import type { Hypervisor } from "./hypervisor.ts";
import { snapshotSandboxDisk } from "./operations/disk-snapshot.ts";
import { forkGuest } from "./operations/fork.ts";
import { createDriverLayers } from "./operations/layers.ts";
import { createLiveVolumes } from "./operations/live-volumes.ts";
import { createVmMoves } from "./operations/moves.ts";
import { pauseDisk, pauseGuest, pauseSandbox } from "./operations/pause.ts";
import { resizeWithLimits } from "./operations/resize.ts";
import { keepRestartBase, restartSandbox } from "./operations/restart.ts";
import { resumeSandbox } from "./operations/resume.ts";
import { rollBack } from "./operations/rollback.ts";
import { SleepingSandboxes } from "./operations/sleep.ts";
import { snapshotSandbox } from "./operations/take-snapshot.ts";
import { createSnapshotStore } from "./operations/snapshot-store.ts";
import { bindHostPorts } from "./starts/host-ports.ts";
import { SandboxStarts } from "./operations/sandbox-starts.ts";
import { tryLoad } from "./starts/trial-load.ts";
import { Supervisor, type VmDriverDeps } from "./supervision/supervisor.ts";
import { TrafficReader, measureMemory, measureUsage } from "./supervision/usage.ts";
import { RETRY } from "../../system/work/work-queue.ts";
import { keepFrozen, resumeForVolumes, setFrozen, thawIfFrozen } from "./operations/frozen.ts";

/** What concerns the whole node, and so stays in the main thread. */
type OfNode =
  | "name"
  | "capabilities"
  | "probe"
  | "versions"
  | "isolation"
  | "verifySnapshot"
  | "redirectsToProxy"
  | "reap";

export interface VmDriver extends Required<
  Omit<RuntimeDriver, OfNode | "guest" | "moves" | "bases" | "layers" | "listUnfiltered">
> {
  readonly moves: Required<DriverMoves>;
  readonly sleep: Required<DriverSleep>;
  readonly bases: Pick<DriverBases, "list" | "adopt" | "collect">;
  readonly layers: Omit<DriverLayers, "onDamage">;
  guest(sandboxId: string): Promise<AgentClient>;
  /** Finds the entry that `list` would have for the sandbox. */
  findRunning(sandboxId: string): Promise<DriverSandbox | undefined>;
  /** Finds the entry that `paused` would have. */
  findPaused(sandboxId: string): Promise<DriverSandbox | undefined>;
  isUnfiltered(sandboxId: string): boolean;
  /** Whether a folder, or the process in it, belongs to work in progress. */
  isInUse(dir: string, pid?: number): Promise<boolean>;
  /** Takes over sleeping sandboxes from an ended worker, before any later operation on them. */
  adoptSleepers(sandboxIds: readonly string[]): Promise<void>;
  /** Whether the process is the VM of one of this worker's sandboxes. */
  hasVm(pid: number): boolean;
  dropWarmVms(snapshotDir: string): Promise<void>;
}

export function createVmDriver(deps: VmDriverDeps, hypervisor: Hypervisor): VmDriver {
  const vms = new Supervisor({ ...deps, hypervisor });
  const { running, agents, exits, readers } = vms;
  const starts = new SandboxStarts(vms);
  const sleep = new SleepingSandboxes(vms);
  const traffic = new TrafficReader(vms);
  const sightings = new ChangeSource<Sighting>();
  const removals = deps.queues.start({
    name: "temporary-folders",
    retry: RETRY.bulk,
    isDue: vms.work.hasEnded,
    run: () => vms.work.removeEnded(),
  });
  const withNote = (sandbox: DriverSandbox): DriverSandbox => {
    const note = sandbox.note ?? agents.note(sandbox.sandboxId);
    return note === undefined ? sandbox : { ...sandbox, note };
  };
  const withStartLock = (
    id: string,
    signal: AbortSignal | undefined,
    start: (signal: AbortSignal) => Promise<DriverSandbox>,
  ) => vms.startChanges.during(id, () => running.withFolderLock(id, vms.until(signal), start));

  const driver: VmDriver = {
    ...createSnapshotStore(vms, starts),
    sleep,
    caches: vms.caches,
    moves: createVmMoves(vms),
    volumes: createLiveVolumes(vms),
    disks: vms.disks,
    layers: createDriverLayers(vms),
    bases: starts.bases,

    restore: (input, options) =>
      vms.startChanges.during(input.sandboxId, () => starts.restore(input, options)),
    changeStart: async (id, change) => vms.startChanges.find(id)?.change(change),
    tryLoad: (snapshot) => tryLoad(vms, snapshot),
    warm: starts.warm,
    prepareBase: starts.prepareBase,
    keepRestartBase: (input, options) => keepRestartBase(vms, starts.bases, input, options),
    snapshotSandbox: (input, options) => snapshotSandbox(vms, starts.bases, input, options),
    snapshotDisk: (input, options) => snapshotSandboxDisk(vms, starts.bases, input, options),
    rollback: (input, options) => rollBack(vms, input, options),
    fork: (input, { signal } = {}) => forkGuest(vms, starts, input, { signal: vms.until(signal) }),
    pause(
      { sandboxId, isDiskOnly = false, sync },
      { signal, thaw = thawIfFrozen(vms, sandboxId) } = {},
    ) {
      const isSuspended = thaw !== undefined;
      const pausing = pauseSandbox(vms, sandboxId, { signal, thaw }, async (live) => {
        if (!isDiskOnly)
          return pauseGuest(live, () => agents.hold(sandboxId), { sync, isSuspended });
        if (isSuspended) await live.vm.resume();
        return pauseDisk(live);
      });
      return keepFrozen(vms, sandboxId, pausing);
    },
    setFrozen: (id, isFrozen) => setFrozen(vms, id, isFrozen),
    resume: (
      { sandboxId, guest, boots = false, servedPaths = [] },
      { signal: until, beforeRun, withSpace } = {},
    ) =>
      withStartLock(sandboxId, until, async (signal) => {
        const dir = running.folder(sandboxId);
        if (!(await isPaused(dir))) {
          throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not paused`);
        }
        const record = await requireVmRecord(sandboxId, dir);
        if (boots || !(await hasSavedMemory(dir))) {
          const volumes = volumesFrom(dir, record.sandbox.volumes);
          const input = { sandboxId, guest, volumes, servedPaths };
          return restartSandbox(vms, starts.bases, input, signal, { withSpace });
        }
        return sleep.resume(sandboxId, (wake) =>
          resumeSandbox(vms, { record, guest, signal, wake, beforeRun }),
        );
      }),
    restart: (input, options = {}) =>
      withStartLock(input.sandboxId, options.signal, (signal) =>
        restartSandbox(vms, starts.bases, input, signal, options),
      ),
    resize: (id, guest) =>
      vms.withLive(id, (live) =>
        resizeWithLimits(live, guest, { isNew: false }).finally(() => vms.memory.follow(id)),
      ),
    async setNetwork(id, guest) {
      const { format, capabilities } = hypervisor;
      assertCapability({ name: format.driver, capabilities }, "networkRules");
      await vms.withLive(id, ({ vm, record }) => vm.setNetwork(guest, record.sandbox.ports), {
        thaw: thawIfFrozen(vms, id),
      });
    },
    limitDisks: (id, limits) =>
      vms.withLive(id, ({ vm }) => vm.limitDisks(limits), { thaw: thawIfFrozen(vms, id) }),
    bindPorts: (id, hostPorts) => vms.withLive(id, (live) => bindHostPorts(live, hostPorts)),
    async remove(id, options) {
      if (running.health.isFrozen(id)) await resumeForVolumes(vms, id);
      await vms.remove(id, options);
    },

    async guest(id) {
      const wait = running.health.findWait(id);
      if (wait !== undefined) throw wait;
      return agents.guest(id);
    },
    commandLog: (id, options) => agents.commandLog(id, options),
    stoppedFiles: (id, options = {}) => readers.files(id, options),
    clockOffset: vms.clocks.offset,
    watchExits(listener) {
      exits.listener = (id, pid) => {
        if (running.get(id)?.pid === pid) running.health.endWait(id);
        listener(id, pid);
        const dir = running.folder(id);
        void readVmRecord(dir).then(async (record) => {
          if (record === undefined) return;
          vms.noteDiskChange(record.sandbox);
          // A freeze may have been under way. A mark that stays applies to no later process.
          if (record.process.pid === pid)
            await running.health.frozenMarks.delete(dir, record.process).catch(() => undefined);
        });
      };
    },
    exitStatus: (id) => exits.status(id),

    async list() {
      // Only the list that begins a removal waits for it.
      if (removals.running() === undefined) await removals.runNow();
      return (await running.list()).map(withNote);
    },
    findRunning: async (id) => (await running.list(id)).map(withNote)[0],
    findPaused: async (id) => (await running.folders.paused(id))[0],
    paused: () => running.folders.paused(),
    ended: () => running.folders.ended(),
    takeSurveyChanges: async ({ isFull, ...scope }) =>
      sightings.take(await surveyDriver(driver, scope), isFull),
    isUnfiltered(id) {
      const vm = running.connectedVm(id);
      return vm?.closed.aborted === false && vm.isUnfiltered();
    },

    measure: async (id) => measureUsage(await vms.disks.measure(id), running.get(id)?.pid),
    async measureSave(id) {
      const pid = running.get(id)?.pid;
      if (pid === undefined) throw new Error(`sandbox ${id} does not run`);
      return hypervisor.measureSave(pid, running.folder(id));
    },
    takeTraffic: traffic.take,
    takeChangedTraffic: traffic.takeChanged,
    /**
     * `memoryBytes` divides shared pages among the processes that share them, so that the sum is
     * the memory really used.
     */
    async usage() {
      const sandboxes = await driver.list();
      const { pids, bytes } = await measureMemory([
        ...sandboxes.map(({ pid }) => pid ?? 0),
        ...hypervisor.ownPids(),
      ]);
      return { sandboxes: sandboxes.length, processes: pids, memoryBytes: bytes };
    },

    async isInUse(dir, pid) {
      // Until then, a temporary folder may have the only copy of a sandbox.
      await running.folders.recover();
      return (
        vms.work.isUsed(dir) ||
        [starts.pool, readers].some((owner) => owner.owns(dir)) ||
        (pid !== undefined && hypervisor.ownPids().includes(pid))
      );
    },
    adoptSleepers: (ids) => sleep.adoptAll(ids),
    hasVm: (pid) => running.known().some((id) => running.get(id)?.pid === pid),
    dropWarmVms: (dir) => starts.pool.drop(dir),
    async close({ keepSandboxes }) {
      const reason = new AppError("daemon_draining", "the runtime driver is closed");
      vms.closing.abort(reason);
      await starts.pool.close();
      await starts.bases.close();
      await removals.stop();
      sleep.close();
      await vms.close(reason, keepSandboxes);
    },
  };
  return driver;
}
