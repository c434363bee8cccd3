/**
 * Enforces memory sizes on a host without cgroups. Root in a guest can bring all memory of its
 * machine online, so VMs with offline memory are measured regularly, and ended above their limit.
 */
import { readFileSync } from "node:fs";
import {
  formatBytes,
  slices,
  slicesInTurns,
  type Clock,
  type DriverExit,
  type Log,
  errorText,
} from "../../../domain/index.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { hasOfflineMemory } from "../guests/machine-size.ts";
import { endProcess, isAlive, type ProcessId } from "../../../system/processes/process-id.ts";
import { readVmRecord } from "../folders/vm-folder.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

const PERIOD_MS = 1_000;
const MIB = 1_048_576;
/** All VMs are measured when the host's processes together have grown by this much. */
const HOST_GROWTH_BYTES = 32 * MIB;
/** A process that shrinks can hide a VM's growth, so each VM is measured in this many periods. */
const MAX_PERIODS = 10;
const MIN_CHECKS = 32;
const CHECKS_PER_TURN = 100;

export interface MemoryWatchDeps {
  readonly hypervisor: Pick<Hypervisor, "isolation" | "memoryLimitMib">;
  readonly folder: (sandboxId: string) => string;
  /** Called just before the VM is ended. */
  readonly onExceeded: (sandboxId: string, exit: DriverExit) => void;
  readonly clock: Clock;
  readonly log: Log;
  readonly queues: WorkQueues;
}

interface Limit {
  readonly process: ProcessId;
  readonly bytes: number;
}

interface Watched {
  limit?: Limit | undefined;
}

/** Synchronous, because the files are in the kernel's memory, and that costs a tenth. */
function readBytes(path: string, lines: RegExp): number[] {
  try {
    return [...readFileSync(path, "latin1").matchAll(lines)].map(([, kib]) => Number(kib) * 1_024);
  } catch {
    return [];
  }
}

/** Memory that the process has written, in RAM or in swap. Undefined when the process is gone. */
function readWrittenBytes(pid: number): number | undefined {
  const sizes = readBytes(`/proc/${pid}/status`, /^(?:RssAnon|VmSwap):\s+(\d+) kB/gm);
  return sizes.length === 0 ? undefined : sizes.reduce((sum, bytes) => sum + bytes);
}

/** The same for all processes of the host, plus a constant. NaN if the host does not report it. */
function readHostWrittenBytes(): number {
  const lines = /^(?:SwapFree|AnonPages):\s+(\d+) kB/gm;
  const [freeSwap = NaN, inMemory = NaN] = readBytes("/proc/meminfo", lines);
  return inMemory - freeSwap;
}

export class MemoryWatch {
  readonly #deps: MemoryWatchDeps;
  /** Each limit is read from the sandbox's record at the next check, to keep starts short. */
  readonly #watched = new Map<string, Watched>();
  /** Since all VMs were last measured. */
  #leastHostBytes = -Infinity;
  readonly #queue: WorkQueue;

  constructor(deps: MemoryWatchDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.start({
      name: "memory-sizes",
      // The failure of one VM's check must not delay the checks of the others.
      retry: { firstMs: PERIOD_MS, maxMs: PERIOD_MS },
      run: (_key, signal) => this.#checkAll(signal),
    });
  }

  /** Call this when a sandbox has a new VM, or a new size. */
  follow(sandboxId: string): void {
    if (this.#deps.hypervisor.isolation().cgroup_controllers.includes("memory")) return;
    this.#watched.set(sandboxId, {});
    this.#queue.addAfter(PERIOD_MS);
  }

  close(): void {
    void this.#queue.stop();
  }

  /** Lists all VMs if any may have grown much, and otherwise those that have waited longest. */
  #listDue(): [string, Watched][] {
    const hostBytes = readHostWrittenBytes();
    const isCalm = hostBytes - this.#leastHostBytes < HOST_GROWTH_BYTES;
    this.#leastHostBytes = isCalm ? Math.min(this.#leastHostBytes, hostBytes) : hostBytes;
    if (!isCalm) return [...this.#watched];
    const count = Math.max(MIN_CHECKS, Math.ceil(this.#watched.size / MAX_PERIODS));
    const [due = []] = slices(this.#watched, count);
    for (const [sandboxId, watched] of due) {
      this.#watched.delete(sandboxId);
      this.#watched.set(sandboxId, watched);
    }
    return due;
  }

  async #checkAll(signal: AbortSignal): Promise<void> {
    let failure: Error | undefined;
    for await (const some of slicesInTurns(this.#deps.clock, this.#listDue(), CHECKS_PER_TURN)) {
      for (const [sandboxId, watched] of some) {
        try {
          const goesOn = await this.#check(sandboxId, watched, signal);
          if (!goesOn && this.#watched.get(sandboxId) === watched) this.#watched.delete(sandboxId);
        } catch (error) {
          failure ??= new Error(`sandbox ${sandboxId} could not be checked: ${errorText(error)}`);
        }
      }
    }
    if (failure !== undefined) throw failure;
    if (this.#watched.size > 0) this.#queue.addAfter(PERIOD_MS);
  }

  async #readLimit(sandboxId: string): Promise<Limit | undefined> {
    const { hypervisor, folder } = this.#deps;
    const record = await readVmRecord(folder(sandboxId));
    if (record === undefined || !hasOfflineMemory(record.origin)) return undefined;
    return {
      process: record.process,
      bytes: (await hypervisor.memoryLimitMib(record.origin)) * MIB,
    };
  }

  /** @returns whether the VM needs further checks */
  async #check(sandboxId: string, watched: Watched, signal: AbortSignal): Promise<boolean> {
    const { onExceeded, clock, log } = this.#deps;
    watched.limit ??= await this.#readLimit(sandboxId);
    const used = watched.limit && readWrittenBytes(watched.limit.process.pid);
    if (watched.limit === undefined || used === undefined) return false;
    if (used <= watched.limit.bytes) return true;
    // A resize may have raised the limit a moment ago.
    const limit = await this.#readLimit(sandboxId);
    if (limit?.process.pid !== watched.limit.process.pid || !(await isAlive(limit.process)))
      return false;
    watched.limit = limit;
    if (used <= limit.bytes || signal.aborted) return true;
    const detail = `its VM took ${formatBytes(used)} of the host's memory, and its size allows ${formatBytes(limit.bytes)}`;
    log.warn("a sandbox has exceeded its memory size, and is ended", {
      sandbox_id: sandboxId,
      detail,
    });
    onExceeded(sandboxId, { reason: "out_of_memory", detail });
    await endProcess(limit.process, clock);
    return false;
  }
}
