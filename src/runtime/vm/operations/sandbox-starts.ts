/** Starts new sandboxes from snapshots, and owns the warm pool and the base snapshots for that. */
import { lstatSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  type DriverSandbox,
  type DriverSnapshot,
  type PoolKind,
  type RuntimeDriver,
  assertCapability,
  explainFailure,
  getArchitecture,
  isAppError,
  toGuestSize,
  untilAborted,
} from "../../../domain/index.ts";
import { PathInUse } from "../../agent/guest-volumes.ts";
import { hasOwnCommand } from "../../agent/mount-gate.ts";
import { readSavedMemory } from "../../memory/saved-memory.ts";
import { BASES_FOLDER, POOL_FOLDER, alreadyExists } from "../folders/sandbox-folders.ts";
import { listSavedDisks, planVolumeRestore } from "../folders/saved-volumes.ts";
import { roundTiming, snapshotIds, workFolder } from "../folders/snapshot-folders.ts";
import { writeVmRecord, flushVmFolder, markOwnOrigin } from "../folders/vm-folder.ts";
import { DEFAULT_DRIVES } from "../guests/drive-count.ts";
import { maxSize, onlineSize } from "../guests/machine-size.ts";
import { assertDrives, repairVolumes } from "../guests/volumes.ts";
import { replaceMemory } from "../starts/disk-boot.ts";
import { toBaseKind, withScratchDisk } from "../starts/warm-bases.ts";
import { type SavedPrograms, completeStart } from "./complete-start.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { BaseSnapshots } from "../starts/base-snapshots.ts";
import { findTemplateClass } from "../starts/size-classes.ts";
import {
  type RestoreInput,
  type Restored,
  readRestoreConfig,
  startSandbox,
  startWarmVm,
} from "../starts/restore.ts";
import { restoreSized } from "../starts/sized-restore.ts";
import { WarmPool } from "../starts/warm-pool.ts";
import { lacksContainers } from "../../old-guests/index.ts";

/** The volumes that a restored guest has yet to mount, and its names for their drives. */
type Unmounted = Pick<RestoreInput, "volumes"> & { readonly drives: readonly string[] };

type Start = RestoreInput & { readonly programs: SavedPrograms };
type RestoreOptions = Parameters<RuntimeDriver["restore"]>[1];

function describePrograms({ mayStartAnew, guest }: RestoreInput): SavedPrograms {
  if (mayStartAnew !== true) return "snapshot";
  return hasOwnCommand(guest) ? "template" : "none";
}

export class SandboxStarts {
  readonly pool: WarmPool;
  readonly bases: BaseSnapshots;
  readonly #vms: Supervisor;

  constructor(vms: Supervisor) {
    const { sandboxesDir, clock, random, log, worker } = vms.deps;
    this.#vms = vms;
    this.pool = new WarmPool({
      folder: join(sandboxesDir, POOL_FOLDER),
      prefix: `${random.uuid().slice(0, 8)}-`,
      concurrency: worker.poolConcurrency,
      clock,
      log,
    });
    const dir = join(sandboxesDir, BASES_FOLDER);
    this.bases = new BaseSnapshots({ ...vms.deps, closing: vms.closing.signal, dir });
  }

  restore = async (input: RestoreInput, options: RestoreOptions = {}): Promise<DriverSandbox> => {
    if (input.from !== undefined) return this.#startAnew(input, options);
    const { volumes = [], hasMounts = false } = input;
    const needsNewAgent = hasMounts || input.guest.options?.container !== undefined;
    if (
      (needsNewAgent || volumes.length > DEFAULT_DRIVES) &&
      (await this.#needsOtherMachine(input))
    )
      return this.#startAnew({ ...input, from: "image" }, options);
    const programs = describePrograms(input);
    return this.#restoreWithSize({ ...input, programs }, options).catch(async (error: unknown) => {
      const startsAnew =
        error instanceof PathInUse
          ? programs === "template"
          : await this.#hasLostMemory(input, error);
      if (!startsAnew) throw error;
      return this.#startAnew({ ...input, from: "image" }, options);
    });
  };

  /** Damage to a base that no node can repair must not stop all templates on that base. */
  async #hasLostMemory({ snapshot, mayStartAnew }: RestoreInput, error: unknown): Promise<boolean> {
    if (mayStartAnew !== true || !isAppError(error, "restore_failed")) return false;
    const { layeredDisks } = this.#vms.deps.hypervisor;
    const memory = await readSavedMemory(snapshot.dir).catch(() => undefined);
    return (
      memory?.layer !== undefined && layeredDisks.deps.content.isSuspect(memory.layer.fullDigest)
    );
  }

  async #restoreWithSize(input: Start, options: RestoreOptions = {}): Promise<DriverSandbox> {
    const { snapshot, sizing } = input;
    // The restore itself reports a record that cannot be read.
    const record = sizing && (await readSnapshot(snapshot).catch(() => undefined));
    if (sizing === undefined || record === undefined) return this.#restore(input, options);
    const scratchDir = join(this.#vms.deps.sandboxesDir, `.sized-${this.#vms.deps.random.uuid()}`);
    const signal = this.#vms.until(options.signal);
    const restore = (chosen: DriverSnapshot) =>
      this.#restore({ ...input, snapshot: chosen }, options);
    return this.#vms.work.during([scratchDir, workFolder(scratchDir)], () =>
      restoreSized({
        snapshot,
        record,
        size: toGuestSize(input.guest),
        sizing,
        bases: this.bases,
        scratchDir,
        signal,
        withSpace: options.withSpace,
        restore,
      }),
    );
  }

  /** Reports whether the image starts anew, because its saved guest lacks drives or features. */
  async #needsOtherMachine(input: RestoreInput): Promise<boolean> {
    const { snapshot, guest, volumes = [], mayStartAnew = false } = input;
    // The restore itself reports a record that cannot be read.
    const { awaitsImage = false } = (await readSnapshot(snapshot).catch(() => undefined)) ?? {};
    if (volumes.length > DEFAULT_DRIVES) return awaitsImage || mayStartAnew;
    if (!awaitsImage || !lacksContainers(snapshot.versions.agent_version)) return false;
    const assets = await this.#vms.deps.hypervisor
      .assets(getArchitecture(guest))
      .catch(() => undefined);
    return assets !== undefined && !lacksContainers(assets.versions.agent_version);
  }

  /** The sandbox keeps links to the files of the snapshot that is made for it. */
  #startAnew: RuntimeDriver["restore"] = (input, options = {}) => {
    const dir = join(this.#vms.deps.sandboxesDir, `.boot-${input.sandboxId}`);
    const signal = this.#vms.until(options.signal);
    return this.#vms.work.during([dir, workFolder(dir)], async () => {
      try {
        const { isGated, ...snapshot } = await replaceMemory(this.#vms, this.bases, input, {
          dir,
          signal,
          withSpace: options.withSpace,
        });
        const guest = this.#vms.startChanges.find(input.sandboxId)?.guest ?? input.guest;
        const programs = isGated === true ? "gated" : "none";
        const sandbox = await this.#restore(
          { ...input, guest, snapshot, programs, sizing: undefined, newOptions: undefined },
          options,
        );
        await markOwnOrigin(input.dir);
        return { ...sandbox, timings: { ...snapshot.timings, ...sandbox.timings } };
      } finally {
        await rm(dir, { recursive: true, force: true });
      }
    });
  };

  /** Without `sizing`, a guest that has its image keeps the size of its snapshot. */
  #restore = async (
    input: Start,
    { signal, onRefusal, onPoolKind, awaitTurn }: RestoreOptions = {},
  ): Promise<DriverSandbox> => {
    const { sandboxId, snapshot, guest, dir, volumes = [] } = input;
    signal?.throwIfAborted();
    const began = this.#vms.deps.clock.monotonic();
    // A failed start removes its folder, which must not be that of a paused or stopped sandbox.
    const hasFolder = lstatSync(dir, { throwIfNoEntry: false }) !== undefined;
    if (hasFolder || this.#vms.work.isUsed(dir) || this.#vms.running.get(sandboxId) !== undefined) {
      throw alreadyExists(sandboxId);
    }
    const endUse = this.#vms.work.use([dir], { isKept: true });
    const onEnded = this.pool.noteStart();
    // The restore itself reports files that cannot be read.
    const kind = await this.#findPoolKind(input).catch(() => undefined);
    onPoolKind?.(kind);
    let endTurn: (() => void) | undefined;
    try {
      const unmounted =
        volumes.length === 0 ? { drives: [] } : await this.#prepareVolumes(input, signal);
      const readConfig = () => readRestoreConfig(this.#vms.deps, input);
      const deps = { ...(await this.#vms.restoreDeps()), pool: this.pool, kind, readConfig };
      endTurn = await awaitTurn?.();
      const started = await startSandbox(deps, input, began);
      const { vm, ports, backing } = started;
      const { id } = vm.process;
      const sandbox: DriverSandbox = {
        sandboxId,
        ...snapshotIds(snapshot),
        ...(volumes.length === 0 ? {} : { volumes }),
        pid: id.pid,
        subnet: vm.subnet,
        ports,
        timings: { running_ms: roundTiming(started.runningMs) },
      };
      const record = { process: id, sandbox, origin: backing };
      try {
        signal?.throwIfAborted();
        await writeVmRecord(dir, record);
        if (guest.skipsDiskSync !== true) await flushVmFolder(dir);
      } catch (error) {
        await vm.kill();
        await rm(dir, { recursive: true, force: true });
        throw error;
      }
      this.#vms.register(sandboxId, started);
      if (onRefusal !== undefined) vm.onRefusal(onRefusal);
      const control = { record, vm, agent: undefined, signal: this.#vms.until(signal) };
      const timings = await this.#complete(
        { ...input, ...unmounted },
        started,
        this.#vms.live(control),
        endTurn,
      );
      return { ...sandbox, timings: { ...sandbox.timings, ...timings }, maxSize: maxSize(backing) };
    } finally {
      endTurn?.();
      endUse();
      onEnded(kind);
    }
  };

  /** Gives the first volumes the content of the snapshot's volumes. @returns the other volumes */
  async #prepareVolumes(
    { sandboxId, snapshot, volumes = [] }: RestoreInput,
    signal: AbortSignal | undefined,
  ): Promise<Unmounted> {
    const { format, capabilities, layeredDisks } = this.#vms.deps.hypervisor;
    assertCapability({ name: format.driver, capabilities }, "volumes");
    const fail = (cause: unknown) => {
      throw explainFailure("restore_failed", `sandbox ${sandboxId} could not be restored`, cause);
    };
    const record = await readSnapshot(snapshot).catch(fail);
    const { volumeDrives } = record.machine;
    assertDrives(snapshot, volumeDrives, volumes);
    await repairVolumes(volumes, this.#vms.deps.hypervisor, this.#vms.until(signal));
    const saved = listSavedDisks(snapshot.dir, record);
    await planVolumeRestore(layeredDisks, saved, volumes)
      .then((restoreVolumes) => restoreVolumes())
      .catch(fail);
    return { volumes: volumes.slice(saved.length), drives: volumeDrives.slice(saved.length) };
  }

  /** Deletes the sandbox on failure. */
  async #complete(
    input: Start & Unmounted,
    started: Restored,
    live: LiveSandbox,
    endTurn?: () => void,
  ) {
    const { sandboxId } = input;
    const { agent } = started;
    const changes = this.#vms.startChanges.find(sandboxId);
    try {
      await changes?.attach(live.vm, started.ports);
      return await completeStart(live, {
        ...input,
        ...started,
        skipReadiness: changes?.skipReadiness,
        onResized: () => this.#vms.memory.follow(sandboxId),
        onGateOpen: endTurn,
        onMain: () => {
          // A probe may take minutes.
          endTurn?.();
          if (agent !== undefined) this.#vms.exits.listenTo(sandboxId, agent);
        },
      });
    } catch (error) {
      await this.#vms.remove(sandboxId);
      throw error;
    }
  }

  /**
   * A sandbox with volumes needs a new VM, because those drives are set when the process starts.
   */
  async #findPoolKind({
    snapshot,
    guest,
    volumes = [],
  }: RestoreInput): Promise<PoolKind | undefined> {
    if (volumes.length > 0) return undefined;
    const record = await readSnapshot(snapshot);
    if (record.awaitsImage !== true) return { snapshot, guest };
    const base = await this.bases.findLinked(snapshot, record);
    return base && toBaseKind(base, onlineSize(record.machine).memoryMib, guest);
  }

  prepareBase: NonNullable<RuntimeDriver["prepareBase"]> = async (
    guest,
    { signal, beforeBoot },
  ) => {
    const sizeClass = findTemplateClass(guest);
    if (sizeClass === undefined) throw new AppError("size_unavailable", "no base has that size");
    const { base, bootMib } = await untilAborted(this.bases.prepare(sizeClass, beforeBoot), signal);
    return toBaseKind(base, bootMib, guest);
  };

  warm: RuntimeDriver["warm"] = async (
    snapshot,
    guest,
    size,
    { onlyShrinks = size === 0 } = {},
  ) => {
    if (onlyShrinks) {
      await this.pool.shrink(snapshot, guest, size);
      if (size === 0 && this.bases.isBase(snapshot)) this.bases.collectSoon();
      return;
    }
    // Nothing may be awaited before the size is set, because the last call counts.
    const needs = Promise.all([
      this.#vms.restoreDeps(),
      readRestoreConfig(this.#vms.deps, { snapshot, guest }).then(async (config) =>
        this.bases.isBase(snapshot)
          ? withScratchDisk(await this.#vms.deps.worker.prepareScratchDisk(), config)
          : config,
      ),
    ]);
    const filling = this.pool.fill(snapshot, guest, size, async (dir, signal) =>
      startWarmVm(...(await needs), dir, signal),
    );
    await Promise.all([needs, filling]);
  };
}
