/** Starts new sandboxes from snapshots, and owns the warm pool and the base snapshots for that. */
import { lstatSync } from "node:fs";
import { rm } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import {
  assertCapability,
  explainFailure,
  toGuestSize,
  untilAborted,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestSpec,
  type RuntimeDriver,
} from "../../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { enterImage } from "../../agent/guest-machine.ts";
import { applyGuestOptions } from "../../agent/guest-options.ts";
import { installTrust } from "../../agent/guest-trust.ts";
import { mountVolumes } from "../../agent/guest-volumes.ts";
import { markOwnOrigin } from "../folders/earlier-releases.ts";
import { alreadyExists } from "../folders/sandbox-folders.ts";
import { roundTiming, snapshotIds, workFolder } from "../folders/snapshot-folders.ts";
import { writeVmRecord, flushVmFolder } from "../folders/vm-folder.ts";
import { maxSize } from "../guests/machine-size.ts";
import { assertDrives, repairVolumes } from "../guests/volumes.ts";
import { replaceMemory } from "../starts/disk-boot.ts";
import { growOrWarn } from "./live-volumes.ts";
import { resizeGuest } from "./resize.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { BaseSnapshots } from "../starts/base-snapshots.ts";
import { startImageCommand } from "../starts/image-start.ts";
import {
  readRestoreConfig,
  startSandbox,
  startWarmVm,
  type RestoreInput,
} from "../starts/restore.ts";
import { restoreSized } from "../starts/sized-restore.ts";
import { WarmPool, type WarmVm } from "../starts/warm-pool.ts";

/** Below the sandboxes' folder, because a warm VM's folder becomes a sandbox's by rename. */
const POOL_FOLDER = ".waiting";
/** There too, because sandboxes link its files. */
const BASES_FOLDER = ".bases";

export class SandboxStarts {
  readonly pool: WarmPool;
  readonly bases: BaseSnapshots;
  readonly #vms: Supervisor;

  constructor(vms: Supervisor) {
    const { sandboxesDir, clock, log } = vms.deps;
    this.#vms = vms;
    this.pool = new WarmPool({
      folder: join(sandboxesDir, POOL_FOLDER),
      concurrency: Math.max(1, availableParallelism() - 1),
      clock,
      log,
    });
    const dir = join(sandboxesDir, BASES_FOLDER);
    this.bases = new BaseSnapshots({ ...vms.deps, closing: vms.closing.signal, dir });
  }

  restore: RuntimeDriver["restore"] = async (input, options = {}) => {
    if (input.from !== undefined) return this.#startAnew(input, options);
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
        restore,
      }),
    );
  };

  /** The sandbox keeps links to the files of the snapshot that is made for it. */
  #startAnew: RuntimeDriver["restore"] = (input, options = {}) => {
    const dir = join(this.#vms.deps.sandboxesDir, `.boot-${input.sandboxId}`);
    const signal = this.#vms.until(options.signal);
    return this.#vms.work.during([dir, workFolder(dir)], async () => {
      try {
        const snapshot = await replaceMemory(this.#vms, this.bases, input, { dir, signal });
        const sandbox = await this.#restore(
          { ...input, snapshot, sizing: undefined, newOptions: undefined },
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
  #restore: RuntimeDriver["restore"] = async (input, { signal, onRefusal } = {}) => {
    const { sandboxId, snapshot, guest, dir, volumes = [] } = input;
    signal?.throwIfAborted();
    const began = this.#vms.deps.clock.monotonic();
    // A failed start removes its folder, which must not be that of a paused or stopped sandbox.
    const hasFolder = lstatSync(dir, { throwIfNoEntry: false }) !== undefined;
    if (hasFolder || this.#vms.work.isUsed(dir) || this.#vms.running.get(sandboxId) !== undefined) {
      throw alreadyExists(sandboxId);
    }
    const endUse = this.#vms.work.use([dir], { isKept: true });
    const onEnded = this.pool.noteStart(snapshot, guest);
    try {
      const drives = volumes.length === 0 ? [] : await this.#prepareVolumes(input, signal);
      const readConfig = () => readRestoreConfig(this.#vms.deps, input);
      const deps = { ...(await this.#vms.restoreDeps()), pool: this.pool, readConfig };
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
      const timings = await this.#complete(input, started, drives, this.#vms.live(control));
      return { ...sandbox, timings: { ...sandbox.timings, ...timings }, maxSize: maxSize(backing) };
    } finally {
      endUse();
      onEnded();
    }
  };

  /** @returns the guest's names for the drives of the volumes, which are ready to be mounted */
  async #prepareVolumes(
    { sandboxId, snapshot, volumes = [] }: RestoreInput,
    signal: AbortSignal | undefined,
  ): Promise<readonly string[]> {
    const { format, capabilities } = this.#vms.deps.hypervisor;
    assertCapability({ name: format.driver, capabilities }, "volumes");
    const { machine } = await readSnapshot(snapshot).catch((cause: unknown) => {
      throw explainFailure("restore_failed", `sandbox ${sandboxId} could not be restored`, cause);
    });
    const { volumeDrives } = machine;
    assertDrives(snapshot, volumeDrives, volumes);
    await repairVolumes(volumes, this.#vms.deps.hypervisor, this.#vms.until(signal));
    return volumeDrives;
  }

  /**
   * Gives a restored guest what its snapshot lacks: size, image, volumes and command, in that
   * order. Stops the sandbox on failure.
   * @returns the durations of the steps
   */
  async #complete(
    { sandboxId, guest, sizing, newOptions, volumes = [], isIdle = false }: RestoreInput,
    { ports, awaitsImage }: WarmVm,
    drives: readonly string[],
    live: LiveSandbox,
  ): Promise<Record<string, number>> {
    const { clock, signal, connect } = live;
    const timings: Record<string, number> = {};
    const step = async (name: string, work: (connection: AgentConnection) => Promise<void>) => {
      const began = clock.monotonic();
      await untilAborted(connect().then(work), signal);
      timings[`${name}_ms`] = roundTiming(clock.monotonic() - began);
    };
    try {
      if (awaitsImage || sizing !== undefined) {
        await step("size", () =>
          resizeGuest(live, guest, { isNew: true }).finally(() =>
            this.#vms.memory.follow(sandboxId),
          ),
        );
      }
      if (awaitsImage) await step("mount", enterImage);
      if (volumes.length > 0) {
        await mountVolumes(await connect(), volumes, drives, guest);
        await growOrWarn(live);
        live.noteDiskChange();
      }
      if (awaitsImage) {
        const agent = await this.#vms.agents.get(sandboxId);
        const onMain = () => this.#vms.exits.listenTo(sandboxId, agent);
        await step("command", (connection) =>
          startImageCommand({ connection, guest, isIdle, ports, clock, signal, onMain }),
        );
      } else {
        const { trust } = guest;
        if (trust !== undefined)
          await step("trust", (connection) => installTrust(connection, trust));
        if (newOptions !== undefined)
          await step("options", (connection) => applyGuestOptions(connection, newOptions));
      }
      return timings;
    } catch (error) {
      await this.#vms.stop(sandboxId);
      throw error;
    }
  }

  async warm(snapshot: DriverSnapshot, guest: GuestSpec, size: number): Promise<void> {
    if (size === 0) return this.pool.empty(snapshot, guest);
    // Nothing may be awaited before the size is set, because the last call counts.
    const needs = Promise.all([
      this.#vms.restoreDeps(),
      readRestoreConfig(this.#vms.deps, { snapshot, guest }),
    ]);
    const filling = this.pool.fill(snapshot, guest, size, async (dir, signal) =>
      startWarmVm(...(await needs), dir, signal),
    );
    await Promise.all([needs, filling]);
  }
}
