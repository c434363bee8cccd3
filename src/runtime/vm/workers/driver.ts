/** The runtime driver of the main thread. It passes each call to the worker of the call's sandbox. */
import { isAbsolute } from "node:path";
import type {
  AwaitTurn,
  Changes,
  DriverBases,
  DriverDisks,
  DriverLayers,
  DriverMoves,
  DriverSandbox,
  DriverSleep,
  GuestFiles,
  RuntimeDriver,
  StoppedFilesOptions,
} from "../../../domain/index.ts";
import { expose, type Remote } from "../../../system/threads/remote.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { findProblem } from "../folders/data-paths.ts";
import { readIntactSnapshot } from "../folders/snapshot-record.ts";
import type { HypervisorHost } from "../hypervisor.ts";
import type { Assignments, SandboxWork } from "./assignments.ts";
import {
  routePause,
  routeResume,
  routeSleepBegin,
  useToRemove,
  useToRestart,
} from "./interrupted-calls.ts";
import { RemoteGuest } from "./remote-guest.ts";
import type { ServedDriver, StartOptions } from "./served-driver.ts";
import { isLostCall, type VmWorker } from "./vm-worker.ts";
import type { WorkerPool } from "./worker-pool.ts";

/** Ends the turn also when the worker dies during the start. */
async function withTurn<T>(
  awaitTurn: AwaitTurn | undefined,
  start: (turn: StartOptions["turn"]) => Promise<T>,
): Promise<T> {
  if (awaitTurn === undefined) return start(undefined);
  let turn: Promise<() => void> | undefined;
  const end = (): void => {
    turn?.then((endTurn) => endTurn()).catch(() => undefined);
    turn = undefined;
  };
  const take = async (): Promise<void> => {
    turn = awaitTurn();
    await turn;
  };
  return start({ take, end }).finally(end);
}

/** The recovery after a worker's death removes the files of its exports. */
const withSafeRelease = <T extends { readonly release?: () => Promise<void> }>(exported: T): T => ({
  ...exported,
  release: async () =>
    exported.release?.().catch((error: unknown) => {
      if (!isLostCall(error)) throw error;
    }),
});

function routeStarts(
  pool: WorkerPool,
): Pick<Required<RuntimeDriver>, "restore" | "restart" | "fork"> {
  const { assignments, warm, followers } = pool;
  return {
    restore(input, { signal, awaitTurn, withSpace, onPoolKind, onRefusal } = {}) {
      const restore: SandboxWork<DriverSandbox> = async (remote, { worker }) => {
        const refusals = onRefusal && expose({ onRefusal });
        const onEnded = warm.noteStart(input, worker);
        const { sandbox, kind } = await withTurn(awaitTurn, (turn) =>
          remote.restore(input, { signal, refusals, turn, withSpace }),
        ).catch((error: unknown) => {
          onEnded(undefined);
          throw error;
        });
        onEnded(kind);
        onPoolKind?.(kind);
        return sandbox;
      };
      return assignments.use(input.sandboxId, restore, () => warm.choose(input));
    },
    restart: (input, { signal, awaitTurn, withSpace } = {}) =>
      useToRestart(assignments, input.sandboxId, (remote) =>
        withTurn(awaitTurn, (turn) => remote.restart(input, { signal, turn, withSpace })),
      ),
    // The copies start in the original's worker, which has their snapshot's folder.
    fork: (input, options) =>
      assignments.use(input.sandboxId, async ({ driver }, { worker }) => {
        const ids = input.copies.map(({ sandboxId }) => sandboxId);
        const moved = ids.filter((id) => assignments.move(id, worker));
        const held = ids.map((id) => assignments.hold(id, () => worker));
        followers.resume((id) => moved.includes(id));
        return driver.fork(input, options).finally(() => held.forEach(({ release }) => release()));
      }),
  };
}

const routeSleep = ({ assignments, workers, listeners }: WorkerPool): DriverSleep => ({
  async readActivities(sandboxIds) {
    const read = async (worker: VmWorker) => {
      const own = sandboxIds.filter((id) => worker.sandboxes.has(id));
      return own.length === 0
        ? []
        : [...(await worker.use(({ driver }) => driver.sleep.readActivities(own)))];
    };
    return new Map((await Promise.all(workers.map(read))).flat());
  },
  readPortsUnusedMs: (id) =>
    assignments.use(id, ({ driver }) => driver.sleep.readPortsUnusedMs(id)),
  begin: routeSleepBegin(assignments),
  adopt: (sandbox) =>
    assignments.use(sandbox.sandboxId, ({ driver }, assignment) => {
      assignment.isAsleep = true;
      return driver.sleep.adopt(sandbox);
    }),
  end: (id) =>
    assignments.use(id, ({ driver }, assignment) => {
      assignment.isAsleep = false;
      return driver.sleep.end(id);
    }),
  excuseSilence: (id) => assignments.use(id, ({ driver }) => driver.sleep.excuseSilence(id)),
  onDemand: (wake) => void Object.assign(listeners, { wake }),
});

function routeMoves(pool: WorkerPool): Required<DriverMoves> {
  const { assignments } = pool;
  return {
    preview: (id, options) =>
      assignments.use(id, ({ driver }) => driver.moves.preview(id, options)).then(withSafeRelease),
    checkpoint: (id, options) =>
      assignments
        .use(id, ({ driver }) => driver.moves.checkpoint(id, options))
        .then(withSafeRelease),
    export: (id, options) =>
      assignments.use(id, ({ driver }) => driver.moves.export(id, options)).then(withSafeRelease),
    import: (id, files, options) =>
      assignments.use(id, ({ driver }) => driver.moves.import(id, files, options)),
    tryLoad: (id) => assignments.use(id, ({ driver }) => driver.moves.tryLoad(id)),
    flush: (id) => assignments.use(id, ({ driver }) => driver.moves.flush(id)),
    rename: (id, to, volumes) =>
      useToRemove(assignments, id, ({ driver }) => driver.moves.rename(id, to, volumes)),
    findFullMemory: ({ dir }) => pool.useAny(({ driver }) => driver.moves.findFullMemory({ dir })),
    prepareFullMemory: (path) => pool.useAny(({ driver }) => driver.moves.prepareFullMemory(path)),
  };
}

const joinChanges = <T>(all: readonly Changes<T>[]): Changes<T> => ({
  changed: all.flatMap(({ changed }) => changed),
  removed: all.flatMap(({ removed }) => removed),
  size: all.reduce((sum, { size }) => sum + size, 0),
});

const routeDisks = (pool: WorkerPool): DriverDisks => ({
  measure: (id) => pool.assignments.use(id, ({ driver }) => driver.disks.measure(id)),
  takeSizeChanges: (options) =>
    pool.useAll(({ driver }) => driver.disks.takeSizeChanges(options)).then(joinChanges),
  takeGuestChanges: (options) =>
    pool.useAll(({ driver }) => driver.disks.takeGuestChanges(options)).then(joinChanges),
  async suspend(...args) {
    await pool.useAll(({ driver }) => driver.disks.suspend(...args));
  },
  resume: (id) => pool.assignments.use(id, ({ driver }) => driver.disks.resume(id)),
  flush: (id) => pool.assignments.use(id, ({ driver }) => driver.disks.flush(id)),
  hasUnflushedVolumes: (id) =>
    pool.assignments.use(id, ({ driver }) => driver.disks.hasUnflushedVolumes(id)),
  async stop(...args) {
    await pool.useAll(({ driver }) => driver.disks.stop(...args));
  },
  async stopProcess(...args) {
    await pool.useAll(({ driver }) => driver.disks.stopProcess(...args));
  },
});

function routeLayers(pool: WorkerPool, disks: LayeredDisks): DriverLayers {
  const { assignments, workers, listeners } = pool;
  /** If the writer changes meanwhile, the merge fails with volume_busy, and is repeated. */
  async function findWriter(path: string) {
    const pid = workers.length > 1 ? await disks.findWriter(volumeDisk(path)) : undefined;
    if (pid === undefined) return undefined;
    const found = await Promise.all(workers.map(async ({ remote }) => remote?.driver.hasVm(pid)));
    return workers[found.indexOf(true)];
  }
  return {
    onChange: (onDiskChange) => void Object.assign(listeners, { onDiskChange }),
    onDamage: (repair) => void Object.assign(listeners, { repair }),
    async compact(key, options) {
      const compact = ({ driver }: Remote<ServedDriver>) => driver.layers.compact(key, options);
      // Each deletion changes a disk, which is gone by now.
      if (!isAbsolute(key)) return assignments.mayHave(key) && assignments.use(key, compact);
      return (await findWriter(key))?.use(compact) ?? pool.useAny(compact);
    },
    async *listLinks() {
      yield* await pool.useAny(({ driver }) => driver.layers.listLinks());
    },
    findWarning: (id) => assignments.find(id)?.status?.warning,
    exportSnapshot: ({ dir, templateId }) =>
      pool.useAny(({ driver }) => driver.layers.exportSnapshot({ dir, templateId })),
  };
}

function routeBases(pool: WorkerPool): DriverBases {
  const { listeners } = pool;
  return {
    list: async () =>
      (await pool.hasBases()) ? pool.useAny(({ driver }) => driver.bases.list()) : [],
    adopt: (base) => pool.useAny(({ driver }) => driver.bases.adopt(base)),
    async collect(options) {
      if (await pool.hasBases()) await pool.useAny(({ driver }) => driver.bases.collect(options));
    },
    onChange: (onBasesChange) => void Object.assign(listeners, { onBasesChange }),
    onMissing: (fetchBase) => void Object.assign(listeners, { fetchBase }),
  };
}

function routeStoppedFiles(
  assignments: Assignments,
  id: string,
  options: StoppedFilesOptions,
): GuestFiles {
  const use = <T>(work: (files: GuestFiles) => Promise<T>): Promise<T> =>
    assignments.use(id, async ({ driver }) => work(await driver.stoppedFiles(id, options)));
  return {
    stat: (path) => use((files) => files.stat(path)),
    read: (path) => use((files) => files.read(path)),
    pack: (path) => use((files) => files.pack(path)),
    folders: { list: (path, options) => use((files) => files.folders.list(path, options)) },
  };
}

export function createWorkerDriver(
  pool: WorkerPool,
  host: HypervisorHost,
  disks: LayeredDisks,
): Required<RuntimeDriver> {
  const { assignments, followers, listeners } = pool;
  return {
    name: host.format.driver,
    capabilities: host.capabilities,
    redirectsToProxy: true,
    probe: () => host.probe(),
    versions: () => host.versions(),
    isolation: () => host.isolation(),
    verifySnapshot: ({ dir }, mayBlock) =>
      findProblem(readIntactSnapshot(host.format, dir, mayBlock)),

    makeSnapshot: (...args) => pool.useAny((remote) => remote.makeSnapshot(...args)),
    copySnapshot: (...args) => pool.useAny(({ driver }) => driver.copySnapshot(...args)),
    removeSnapshot: (...args) => pool.useAny(({ driver }) => driver.removeSnapshot(...args)),
    flattenSnapshot: (...args) => pool.useAny(({ driver }) => driver.flattenSnapshot(...args)),
    flattenChanges: (...args) => pool.useAny(({ driver }) => driver.flattenChanges(...args)),
    exportSnapshot: (...args) =>
      pool.useAny(({ driver }) => driver.exportSnapshot(...args)).then(withSafeRelease),
    importSnapshot: (...args) => pool.useAny(({ driver }) => driver.importSnapshot(...args)),
    tryLoad: (...args) => pool.useAny(({ driver }) => driver.tryLoad(...args)),
    prepareBase: (...args) => pool.useAny(({ driver }) => driver.prepareBase(...args)),
    keepRestartBase: (...args) => pool.useAny(({ driver }) => driver.keepRestartBase(...args)),
    warm: pool.warm.warm,

    ...routeStarts(pool),
    sleep: routeSleep(pool),
    caches: {
      setPressure: (pressure) => pool.setPressure(pressure),
      drop: (id) => assignments.use(id, ({ driver }) => driver.caches.drop(id)),
    },
    moves: routeMoves(pool),
    disks: routeDisks(pool),
    layers: routeLayers(pool, disks),
    bases: routeBases(pool),
    volumes: {
      areSavedIn: ({ dir }) => pool.useAny(({ driver }) => driver.volumes.areSavedIn({ dir })),
      capture: (id, input) =>
        assignments.use(id, ({ driver }) => driver.volumes.capture(id, input)),
      grow: (id) => assignments.use(id, ({ driver }) => driver.volumes.grow(id)),
    },
    snapshotSandbox: (input, options) =>
      assignments.use(input.sandboxId, ({ driver }) => driver.snapshotSandbox(input, options)),
    snapshotDisk: (input, options) =>
      assignments.use(input.sandboxId, ({ driver }) => driver.snapshotDisk(input, options)),
    rollback: (input, options) =>
      assignments.use(input.sandboxId, ({ driver }) => driver.rollback(input, options)),
    pause: routePause(assignments),
    setFrozen: (id, isFrozen) =>
      assignments.use(id, ({ driver }) => driver.setFrozen(id, isFrozen)),
    resume: routeResume(assignments),
    setNetwork: (id, guest) => assignments.use(id, (remote) => remote.setNetwork(id, guest)),
    resize: (id, guest) => assignments.use(id, ({ driver }) => driver.resize(id, guest)),
    limitDisks: (id, limits) => assignments.use(id, ({ driver }) => driver.limitDisks(id, limits)),
    changeStart: (id, change) =>
      assignments.use(id, ({ driver }) => driver.changeStart(id, change)),
    bindPorts: (id, ports) => assignments.use(id, ({ driver }) => driver.bindPorts(id, ports)),
    remove: (id, options) =>
      useToRemove(assignments, id, ({ driver }) => driver.remove(id, options)),

    guest: (id) =>
      assignments.use(id, async (remote, assignment) => {
        const sent = await remote.guest(id);
        return (assignment.guest = RemoteGuest.receive(sent, assignment.guest));
      }),
    commandLog: (id, { onPart, signal, page } = {}) =>
      onPart === undefined || page !== undefined || signal?.aborted === true
        ? assignments.use(id, ({ driver }) => driver.commandLog(id, page && { page }))
        : followers.follow(id, onPart, signal),
    stoppedFiles: (id, options = {}) => routeStoppedFiles(assignments, id, options),
    clockOffset: (id) => assignments.find(id)?.status?.clockOffsetMs,
    listUnfiltered() {
      for (const id of pool.unfiltered)
        if (!assignments.find(id)?.status) pool.unfiltered.delete(id);
      return [...pool.unfiltered];
    },
    watchExits: (onExit) => void Object.assign(listeners, { onExit }),
    exitStatus: (id) => assignments.use(id, ({ driver }) => driver.exitStatus(id)),
    measure: (id) => assignments.use(id, ({ driver }) => driver.measure(id)),
    measureSave: (id) => assignments.use(id, ({ driver }) => driver.measureSave(id)),
    takeTraffic: (id) => assignments.use(id, ({ driver }) => driver.takeTraffic(id)),
    // Reading resets the counters, so one worker's death must not discard the others' results.
    async takeChangedTraffic() {
      const take = async ({ remote }: VmWorker) =>
        (await remote?.driver.takeChangedTraffic().catch(() => undefined)) ?? [];
      return (await Promise.all(pool.workers.map(take))).flat();
    },

    list: () => pool.list(({ list }) => list()),
    paused: () => pool.list(({ driver }) => driver.paused()),
    ended: () => pool.list(({ driver }) => driver.ended()),
    async takeSurveyChanges(options) {
      await assignments.discover();
      return joinChanges(await pool.useAll(({ driver }) => driver.takeSurveyChanges(options)));
    },
    async usage() {
      await assignments.discover();
      const all = await pool.useAll(({ driver }) => driver.usage());
      const sum = (field: keyof (typeof all)[number]) =>
        all.reduce((total, counts) => total + counts[field], 0);
      return {
        sandboxes: sum("sandboxes"),
        processes: sum("processes"),
        memoryBytes: sum("memoryBytes"),
      };
    },
    reap: (known) => pool.reap((id) => known?.has(id) === true),
    close: (options) => pool.close(options),
  };
}
