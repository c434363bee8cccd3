/** Follows what running and booting guests write to the host's disk, and suspends or stops them on request. */
import { realpath } from "node:fs/promises";
import { join } from "node:path";
import {
  ChangeSource,
  untilAborted,
  withTimeLimit,
  type AppError,
  type DriverDisks,
  type DriverExit,
  type WritingGuest,
} from "../../../domain/index.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { mapInBatches } from "../folders/batches.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import {
  WrittenDiskSize,
  countSharers,
  measureFolder,
  type DiskSize,
} from "../folders/disk-size.ts";
import { exists } from "../folders/sandbox-folders.ts";
import {
  PAUSED,
  UNFLUSHED_VOLUMES,
  readVmRecord,
  requireVmRecord,
  vmDisk,
} from "../folders/vm-folder.ts";
import type { AgentConnections } from "../guests/agent-connections.ts";
import type { GuestClocks } from "../guests/guest-clocks.ts";
import { syncGuest } from "../guests/guest-sync.ts";
import type { Vm, VmDeps, WatchBoot } from "../hypervisor.ts";
import { endProcess, isAlive, type ProcessId } from "../../../system/processes/process-id.ts";
import type { SandboxExits } from "./exits.ts";
import { OPERATION_RESPONSE_MS, RESPONSE_MS } from "./health.ts";
import type { RunningSandboxes } from "./running.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

/** Time in which a guest without programs flushes its disks and powers off. */
const POWER_OFF_MS = 30_000;
const POLL_MS = 50;
/** Keeps the work out of starts, and spares it for sandboxes that end at once. */
const FIND_MS = 500;
/** Small logs, and files that have lost their other links, change a size unnoticed. */
const MAX_SIZE_AGE_MS = 5 * 60_000;

export interface GuestDiskDeps extends VmDeps {
  readonly queues: WorkQueues;
  readonly running: RunningSandboxes;
  readonly agents: AgentConnections;
  readonly exits: SandboxExits;
  readonly clocks: GuestClocks;
  readonly closing: AbortSignal;
  readonly isRemoving: (sandboxId: string) => boolean;
}

/** What is known about the present VM of a sandbox. */
interface RunningDisk {
  readonly key: string;
  readonly pid: number;
  /** Of the disk and the log. */
  readonly measureGrowth: () => number;
  /** Absent until the VM's record is read. */
  volumes?: readonly WrittenDiskSize[];
  /**
   * The last measurement. It is valid until the guest writes, or the number of sandboxes that share
   * its files changes.
   */
  size?: DiskSize & { readonly written: number; readonly sharers: number; readonly at: number };
}

interface Boot {
  readonly owner: Pick<WritingGuest, "sandboxId" | "templateId">;
  readonly files: WrittenDiskSize;
  readonly abort: (reason: AppError) => void;
}

const ignore = (): void => undefined;

function toExit({ code, message: detail }: AppError): DriverExit {
  if (code === "no_capacity") return { reason: "out_of_memory", detail };
  const exceeded = code === "quota_exceeded" ? "disk_quota" : "disk_reserve";
  return { reason: "killed", detail, exceeded };
}

export class GuestDisks implements DriverDisks {
  readonly #deps: GuestDiskDeps;
  readonly #running = new Map<string, RunningDisk>();
  /** By the VM's folder. */
  readonly #boots = new Map<string, Boot>();
  readonly #sizes = new ChangeSource<number>();
  readonly #guests = new ChangeSource<WritingGuest>();
  readonly #finding: WorkQueue;

  constructor(deps: GuestDiskDeps) {
    this.#deps = deps;
    this.#finding = deps.queues.start({ name: "new-guest-disks", run: () => this.#findGuests() });
  }

  /** Returns the function by which a boot makes its guest known. */
  watchBoot(owner: Boot["owner"]): WatchBoot {
    return (dir, abort) => {
      const files = new WrittenDiskSize(vmDisk(dir));
      this.#boots.set(dir, { owner, files, abort });
      return () => void this.#boots.delete(dir);
    };
  }

  async measure(sandboxId: string): Promise<number> {
    const { hypervisor, running, clock } = this.#deps;
    const { content } = hypervisor.layeredDisks.deps;
    const [dir, disk] = [running.folder(sandboxId), this.#find(sandboxId)];
    if (disk === undefined) return (await measureFolder(content, dir)).bytes;
    const [last, written, at] = [disk.size, disk.measureGrowth(), clock.monotonic()];
    // The temporary files of an operation, such as the memory that a pause saves, do not count.
    if (last !== undefined && running.isBusy(sandboxId)) {
      return Math.max(0, last.bytes + written - last.written);
    }

    const isValid =
      last?.written === written &&
      last.sharers === countSharers(last) &&
      at - last.at < MAX_SIZE_AGE_MS;
    if (isValid) return last.bytes;
    const size = await measureFolder(content, dir);
    if (!running.isBusy(sandboxId))
      disk.size = { ...size, written, sharers: countSharers(size), at };
    return size.bytes;
  }

  takeSizeChanges: DriverDisks["takeSizeChanges"] = async ({ isFull }) => {
    const sizes = await mapInBatches(this.#deps.running.known(), (sandboxId) =>
      this.measure(sandboxId).then(
        (bytes) => [[sandboxId, bytes] as const],
        () => [],
      ),
    );
    return this.#sizes.take(sizes.flat(), isFull);
  };

  takeGuestChanges: DriverDisks["takeGuestChanges"] = async ({ isFull }) =>
    this.#guests.take(
      this.#listGuests().map((guest) => [guest.key, guest]),
      isFull,
    );

  /** Call this for each new VM: the growth of its volumes counts from when it is found. */
  findSoon(): void {
    this.#finding.addAfter(FIND_MS);
  }

  #findGuests(): void {
    const { running } = this.#deps;
    const known = running.known();
    for (const sandboxId of known) this.#find(sandboxId);
    for (const sandboxId of this.#running.size > known.length ? this.#running.keys() : []) {
      if (running.get(sandboxId) === undefined) this.#running.delete(sandboxId);
    }
  }

  #listGuests(): WritingGuest[] {
    this.#findGuests();
    const guests: WritingGuest[] = [];
    for (const [sandboxId, { key, measureGrowth, volumes }] of this.#running) {
      guests.push({
        key,
        sandboxId,
        isBoot: false,
        isSuspended: this.#deps.running.connectedVm(sandboxId)?.isDiskFull === true,
        isWaiting: this.#deps.running.health.findWait(sandboxId) !== undefined,
        diskBytes: measureGrowth(),
        volumeBytes: volumes?.reduce((sum, volume) => sum + volume.measureGrowth(), 0) ?? 0,
      });
    }
    for (const [key, { owner, files }] of this.#boots) {
      const sizes = { diskBytes: files.measureGrowth(), volumeBytes: 0 };
      guests.push({ key, ...owner, isBoot: true, isSuspended: false, ...sizes });
    }
    return guests;
  }

  async suspend(key: string, reason: AppError): Promise<void> {
    const { running, isRemoving } = this.#deps;
    const [sandboxId, disk] = [...this.#running].find(([, other]) => other.key === key) ?? [];
    if (sandboxId === undefined || disk === undefined) return;
    await this.applyWait(sandboxId, async () => {
      // A guest that is being removed flushes its volumes, and would never be resumed.
      if (!isRemoving(sandboxId)) running.health.beginWait(sandboxId, disk.pid, reason);
    });
  }

  async resume(sandboxId: string): Promise<void> {
    const { running, clocks } = this.#deps;
    if (running.health.findWait(sandboxId) === undefined) return;
    await this.applyWait(sandboxId, async (vm) => {
      if (!running.health.isFrozen(sandboxId)) await vm.resume(OPERATION_RESPONSE_MS);
      running.health.endWait(sandboxId);
      clocks.soon(sandboxId);
    });
  }

  /** Suspends the guest if it has to wait after `change`, and updates its note. */
  applyWait(sandboxId: string, change?: (vm: Vm) => Promise<void>): Promise<void> {
    const { running, closing } = this.#deps;
    const { health } = running;
    return running.withFolderLock(sandboxId, closing, async () => {
      await health.pending(sandboxId);
      // An operation that had the lock may have paused the sandbox.
      if (running.get(sandboxId) === undefined) return;
      const record = await requireVmRecord(sandboxId, running.folder(sandboxId));
      await running.withVm(sandboxId, async (vm) => {
        await change?.(vm);
        health.record(sandboxId, await health.examine(record, vm, OPERATION_RESPONSE_MS));
      });
    });
  }

  async flush(sandboxId: string): Promise<void> {
    const { running, agents, clock, closing } = this.#deps;
    if (running.health.isKeptSuspended(sandboxId)) return;
    const connect = async () => (await agents.getResponsive(sandboxId)).connection;
    await syncGuest({ connect, clock, signal: closing });
  }

  hasUnflushedVolumes(sandboxId: string): Promise<boolean> {
    return exists(join(this.#deps.running.folder(sandboxId), PAUSED, UNFLUSHED_VOLUMES));
  }

  async stop(key: string, reason: AppError, { signal }: { signal: AbortSignal }): Promise<void> {
    this.#boots.get(key)?.abort(reason);
    const [sandboxId, disk] = [...this.#running].find(([, disk]) => disk.key === key) ?? [];
    if (sandboxId === undefined) return;
    // An unreadable record must fail the stop, because the caller repeats only a failed stop.
    const record = await requireVmRecord(sandboxId, this.#deps.running.folder(sandboxId));
    if (record.process.pid !== disk?.pid) return;
    if (await isAlive(record.process))
      await this.#stopVm(sandboxId, record.process, reason, signal);
  }

  stopProcess: DriverDisks["stopProcess"] = async ({ pid, dir }, reason, options) => {
    this.#findGuests();
    const running = [...this.#running.values()].find((disk) => disk.pid === pid);
    if (running !== undefined) return this.stop(running.key, reason, options);
    for (const key of [...this.#boots.keys()]) {
      if ((await realpath(key).catch(ignore)) === dir) return this.stop(key, reason, options);
    }
  };

  async #stopVm(sandboxId: string, id: ProcessId, reason: AppError, signal: AbortSignal) {
    const { running, agents, exits, clock } = this.#deps;
    exits.announce(sandboxId, toExit(reason));
    const until = clock.monotonic() + POWER_OFF_MS;
    const allow = agents.refuse(sandboxId, reason);
    try {
      await untilAborted(this.resume(sandboxId), signal).catch(ignore);
      const mayPowerOff = await untilAborted(agents.killMain(sandboxId), signal).catch(() => false);
      while (mayPowerOff && !signal.aborted && clock.monotonic() < until && (await isAlive(id))) {
        await clock.sleep(POLL_MS);
      }
      const vm = running.connectedVm(sandboxId);
      if (vm !== undefined && running.get(sandboxId)?.pid === id.pid) {
        // A suspension makes the hypervisor write the disk's tables, which a kill would lose.
        await withTimeLimit(vm.suspend(), { clock, ms: RESPONSE_MS }).catch(ignore);
      }
      await endProcess(id, clock);
    } finally {
      allow();
    }
  }

  /** Undefined for a sandbox without a VM. */
  #find(sandboxId: string): RunningDisk | undefined {
    const { running, agents } = this.#deps;
    const [vm, known] = [running.get(sandboxId), this.#running.get(sandboxId)];
    if (vm === undefined) return undefined;
    if (known?.pid === vm.pid) return known;
    const dir = running.folder(sandboxId);
    const files = new WrittenDiskSize(vmDisk(dir), vm.own !== undefined);
    const earlierLog = agents.logGrowth(sandboxId);
    const measureGrowth = () => files.measureGrowth() + agents.logGrowth(sandboxId) - earlierLog;
    const disk: RunningDisk = { key: `${sandboxId}/${vm.pid}`, pid: vm.pid, measureGrowth };
    this.#running.set(sandboxId, disk);
    void readVmRecord(dir).then((record) => {
      const volumes = volumesFrom(dir, record?.sandbox.volumes).filter(
        (volume) => !volume.readOnly,
      );
      disk.volumes = volumes.map(({ path }) => new WrittenDiskSize(volumeDisk(path)));
    });
    return disk;
  }
}
