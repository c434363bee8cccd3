/**
 * Makes room when the node's memory is nearly full, while the brake holds the VMs that grow. The
 * kernel would kill a process, and in a pod all of them. What loses least comes first: warm VMs
 * end, guests free their caches, idle sandboxes sleep, the sandbox that grows is paused, and only
 * then a guest is stopped.
 */
import {
  AppError,
  FROZEN_NOTE,
  errorText,
  formatBytes,
  hasProcess,
  isAppError,
  isBuildGuest,
  originSnapshotId,
  planMemoryWait,
  rankVms,
  type GrowingVm,
  type MemoryBrake,
  type MemoryShortage,
  type MemoryWait,
  withTimeLimit,
} from "../../../../domain/index.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import type { Reclaimer } from "../admission/memory-admission.ts";
import { pauseForMemory } from "../operations/pause.ts";
import { sizedOrigin } from "../admission/sandbox-admission.ts";
import type { Sandbox } from "../state/sandbox.ts";
import { CacheDrops } from "./cache-drops.ts";
import type { MemoryWaits } from "./memory-waits.ts";

/** Well below the time after which the driver gives up a silent guest. */
const EXCUSE_MS = 5_000;
/** Lets the brake see which VMs grow, and the kernel count what an ended VM has freed. */
const SETTLE_MS = 100;
/** Time for an order to pass a busy worker and reach a VM's control channel. */
const ORDER_MS = 500;
/** Time for a sandbox's operation to end, before another sandbox is chosen. */
const BUSY_MS = 10_000;
/** Time in which a guest that is stopped may flush its disks. */
const FLUSH_MS = 30_000;

const describeShortage = (nodeId: string, { limitBytes }: MemoryShortage, vm: GrowingVm): string =>
  `node ${nodeId} nearly reached its memory limit of ${formatBytes(limitBytes)}, ` +
  `and this guest took ${formatBytes(vm.bytes)}`;

const NEVER_FITS =
  "; it has filled the node again after each pause, so it needs a node with more memory";

const toFolderName = ({ dir }: GrowingVm): string => dir.slice(dir.lastIndexOf("/") + 1);

const isBusy = (sandbox: Sandbox | undefined): boolean =>
  sandbox !== undefined && (sandbox.operation !== undefined || sandbox.stops > 0);

/** The VM that is to give up its memory. */
interface WatchedVm {
  readonly vm: GrowingVm;
  /** Lets it run until `end`, or until `overrun`. */
  readonly release: () => Promise<void>;
  /** Aborts when it has used up what its release allows. It is then released once more. */
  readonly hurry: AbortSignal;
  /** Aborts when it has used up that release too. */
  readonly overrun: AbortSignal;
  readonly end: () => void;
}

export class MemoryGuard {
  readonly queue: WorkQueue;
  readonly #context: SandboxContext;
  readonly #brake: MemoryBrake;
  readonly #sleep: Reclaimer;
  readonly #waits: MemoryWaits;
  readonly #caches: CacheDrops;
  #excusedAt = -Infinity;

  constructor(context: SandboxContext, brake: MemoryBrake, sleep: Reclaimer, waits: MemoryWaits) {
    const { clock, driver, registry } = (this.#context = context);
    this.#brake = brake;
    this.#sleep = sleep;
    this.#waits = waits;
    const read = () => this.#read();
    this.#caches = new CacheDrops({ clock, driver, brake, read, findGuestId: this.#findGuestId });
    this.queue = context.queues.start({
      name: "memory-limit",
      retry: { firstMs: SETTLE_MS, maxMs: 10 * SETTLE_MS },
      watch: () => [
        brake.onShortage(() => this.queue.add()),
        brake.onPressure((pressure) => driver.caches?.setPressure(pressure)),
      ],
      run: (_key, signal) => this.#relieve(signal),
    });
    this.refresh();
    registry.follow(({ info }) => {
      if (hasProcess(info)) brake.watch(true);
    });
  }

  /** Call this every few seconds: builds and new limits have no event. */
  refresh(): void {
    const { registry, memory } = this.#context;
    this.#brake.watch(registry.vcpus > 0 || memory.hasBuilds);
  }

  async #relieve(signal: AbortSignal): Promise<void> {
    const { clock, demand } = this.#context;
    if ((await this.#brake.read()) === undefined) return;
    await demand.dropWarmVms();
    if (await this.#caches.run(signal)) return;
    const busyUntil = clock.monotonic() + BUSY_MS;
    for (;;) {
      await demand.dropWarmVms();
      await clock.sleep(SETTLE_MS, { signal });
      const shortage = await this.#read();
      if (shortage === undefined || shortage.vms.length === 0) return;
      if (await this.#sleep.reclaim(shortage.marginBytes - shortage.freeBytes)) continue;
      // The guest that grows may be another daemon's, which that daemon pauses.
      if (!shortage.isCritical && !shortage.vms.some(({ isFrozen }) => isFrozen)) return;
      await this.#removeOne(shortage, clock.monotonic() < busyUntil);
    }
  }

  /** Reads the shortage, and lets the frozen guests run whose operations would fail otherwise. */
  async #read(watchedPid?: number): Promise<MemoryShortage | undefined> {
    const shortage = await this.#brake.read();
    for (const vm of shortage?.vms ?? []) {
      const isHeld = vm.isFrozen && !vm.isReleased && vm.pid !== watchedPid;
      if (isHeld && isBusy(this.#findSandbox(vm))) await this.#brake.release(vm.pid);
    }
    this.#excuseFrozen(shortage?.vms ?? []);
    return shortage;
  }

  /** The pause of a large guest may take so long that the others would lose their connections. */
  #excuseFrozen(vms: readonly GrowingVm[]): void {
    const { clock, driver } = this.#context;
    if (clock.monotonic() - this.#excusedAt < EXCUSE_MS) return;
    this.#excusedAt = clock.monotonic();
    for (const id of vms.filter(({ isFrozen }) => isFrozen).map(this.#findGuestId))
      if (id !== undefined) driver.sleep?.excuseSilence?.(id).catch(() => undefined);
  }

  /** Undefined for a guest with an operation, and for a VM that is neither a sandbox's nor a build's. */
  readonly #findGuestId = (vm: GrowingVm): string | undefined => {
    if (isBuildGuest(toFolderName(vm))) return toFolderName(vm);
    const sandbox = this.#findSandbox(vm);
    return isBusy(sandbox) || sandbox?.info.note === FROZEN_NOTE ? undefined : sandbox?.id;
  };

  /** A sandbox gets the pid of a new VM only at the end of its operation. */
  #findSandbox(vm: GrowingVm): Sandbox | undefined {
    const { registry } = this.#context;
    const inFolder = registry.get(toFolderName(vm));
    return isBusy(inFolder) ? inFolder : registry.all().find(({ info }) => info.pid === vm.pid);
  }

  /** A guest that grows again after its pause comes first, so that the other guests can finish. */
  #rank(vms: readonly GrowingVm[]): GrowingVm[] {
    const ranked = rankVms(vms);
    const repeating = ranked.filter((vm) => {
      const sandbox = vm.isFrozen ? this.#findSandbox(vm) : undefined;
      return sandbox !== undefined && this.#waits.findRecent(sandbox) !== undefined;
    });
    return [...new Set([...repeating, ...ranked])];
  }

  async #removeOne(shortage: MemoryShortage, mayWait: boolean): Promise<void> {
    const { memory, nodeId } = this.#context;
    for (const vm of this.#rank(shortage.vms)) {
      const sandbox = this.#findSandbox(vm);
      // A suspension has frozen this guest because it cannot be saved.
      if (sandbox?.info.note === FROZEN_NOTE) continue;
      const hasOverrun = vm.isReleased && vm.isFrozen;
      if (isBusy(sandbox) && !hasOverrun) {
        // Its operation may end the VM.
        if (mayWait) return;
        continue;
      }
      const reason = describeShortage(nodeId, shortage, vm);
      const origins = sandbox && [originSnapshotId(sandbox.info), sizedOrigin(sandbox.info)];
      // A build notes its use at its end, and a sandbox may be measured until then.
      memory.forgetUse(origins);
      const watched = this.#watch(vm);
      try {
        const mayPause = sandbox !== undefined && sandbox.info.lease === undefined && !hasOverrun;
        const wait = planMemoryWait(vm, shortage, sandbox && this.#waits.findRecent(sandbox));
        let failure: string | undefined = "";
        if (wait === undefined) failure = NEVER_FITS;
        else if (mayPause) failure = await this.#pause(sandbox, watched, reason, wait);
        if (failure !== undefined) await this.#stop(watched, reason + failure, sandbox?.id);
      } finally {
        watched.end();
      }
      return memory.forgetUse(origins ?? []);
    }
  }

  #watch(vm: GrowingVm): WatchedVm {
    const [overrun, done] = [new AbortController(), new AbortController()];
    const hurry = new AbortController();
    let isReleased = false;
    const watch = async (): Promise<void> => {
      for (;;) {
        const now = (await this.#read(vm.pid))?.vms.find(({ pid }) => pid === vm.pid);
        if (now?.isReleased === true && now.isFrozen) {
          if (hurry.signal.aborted) return overrun.abort();
          hurry.abort();
          // The driver's order to suspend the guest must be the first thing that the process does.
          await this.#context.clock.sleep(ORDER_MS, { signal: done.signal });
          await this.#brake.release(vm.pid);
        }
        // A release ends with the shortage, and the next one may begin a moment later.
        if (isReleased && now?.isReleased === false) await this.#brake.release(vm.pid);
        await this.#context.clock.sleep(SETTLE_MS, { signal: done.signal });
      }
    };
    watch().catch(() => undefined);
    const release = () => {
      isReleased = true;
      return this.#brake.release(vm.pid);
    };
    return { vm, release, hurry: hurry.signal, overrun: overrun.signal, end: () => done.abort() };
  }

  /** @returns undefined after a success, and otherwise the end of the reason for a stop */
  #pause(
    sandbox: Sandbox,
    { vm, release, hurry, overrun }: WatchedVm,
    reason: string,
    wait: MemoryWait,
  ) {
    const { log, registry } = this.#context;
    const fields = { sandbox_id: sandbox.id, reason };
    return new Promise<string | undefined>((resolve) => {
      overrun.addEventListener("abort", () => resolve("; it grew too fast to be paused"));
      const pause = async (signal: AbortSignal): Promise<void> => {
        if (sandbox.info.pid !== vm.pid) return resolve(undefined);
        const cause = { pause_reason: reason, memory_wait: wait };
        await pauseForMemory(this.#context, sandbox, cause, { signal, thaw: release, hurry });
        log.warn("a sandbox was paused for lack of memory", fields);
        resolve(undefined);
      };
      sandbox.run("memory_pause", pause).catch((error: unknown) => {
        if (registry.closing.aborted || !hasProcess(sandbox.info)) return resolve(undefined);
        log.warn("a sandbox could not be paused", { ...fields, reason: errorText(error) });
        resolve(`; its pause failed: ${isAppError(error) ? error.message : "internal error"}`);
      });
    });
  }

  async #stop({ vm, release, hurry }: WatchedVm, reason: string, sandboxId?: string) {
    const { driver, log, clock } = this.#context;
    log.warn("a guest is stopped for lack of memory", { sandbox_id: sandboxId, reason });
    const late = new AbortController();
    const signal = AbortSignal.any([hurry, late.signal]);
    const stop = async () => {
      if (!hurry.aborted) await release();
      await driver.disks?.stopProcess(vm, new AppError("no_capacity", reason), { signal });
    };
    try {
      const stopping = stop();
      await withTimeLimit(stopping, { clock, ms: FLUSH_MS });
      late.abort();
      // The driver still writes the disk's tables, which the kill would lose.
      await stopping;
    } finally {
      // The driver knows no VM that is just starting.
      await this.#brake.kill(vm.pid);
    }
  }
}
