/**
 * Keeps VMs from reaching a memory limit: within its margin, the VMs that grow get SIGSTOP, which
 * needs no cooperation and loses nothing. They continue when the daemon has made room.
 */
import {
  findMemoryMarginBytes,
  findMemoryPressure,
  type GrowingVm,
  type MemoryShortage,
} from "../../../domain/index.ts";
import type { VmProcesses } from "./vm-processes.ts";

const MIB = 1_048_576;
/** More than a core can write to new pages. */
const BYTES_PER_CORE_MS = 2 * MIB;
const PERIOD_MS = { least: 5, mostInShortage: 100, most: 5_000 } as const;
/** Near the margin, VMs are measured when the free memory has changed by this much. */
const CHANGE_BYTES = 4 * MIB;
/** A VM that has grown by less does not count as growing. */
const MIN_GROWTH_BYTES = MIB;
/**
 * A released VM may use the margin until this part of it is left. The daemon needs the rest to save
 * the VM: about 25 MiB, beside the kernel's own memory, which cgroup v1 does not report.
 */
const LAST_SHARE = 3 / 8;
/** With less of the margin left, a frozen VM runs again only for its pause. */
const THAW_SHARE = 1 / 2;
/** Growing VMs leave more of the margin, also those of a second daemon on the host. */
const CRITICAL_SHARE = 1 / 3;

export interface BrakeDeps {
  readonly readLimits: () => readonly { readonly bytes: number; readonly freeBytes: number }[];
  readonly processes: Pick<VmProcesses, "list" | "signal">;
  readonly cores: number;
  readonly measureDaemon: () => number;
}

interface Followed {
  readonly dir: string;
  bytes: number;
  /** Its size when the free memory fell below twice the margin. */
  readonly firstBytes: number;
  /** Its size at the start of the shortage, or at its release. */
  markBytes: number;
  isFrozen: boolean;
  isReleased: boolean;
  /** The part of the margin at which it is frozen after a thaw or a release, if it grows at all. */
  leastShare: number;
}

export class Brake {
  readonly #deps: BrakeDeps;
  #vms = new Map<number, Followed>();
  #measuredAtBytes = Infinity;
  #shortage: Omit<MemoryShortage, "vms" | "capacityBytes"> | undefined;
  #pressure = 0;

  constructor(deps: BrakeDeps) {
    this.#deps = deps;
  }

  get pressure(): number {
    return this.#pressure;
  }

  /** A shortage that other programs cause may last for days, and need no action. */
  get isUrgent(): boolean {
    return [...this.#vms.values()].some(({ isFrozen }) => isFrozen || this.#shortage?.isCritical);
  }

  get isShort(): boolean {
    return this.#shortage !== undefined;
  }

  /** @returns the milliseconds until the next check */
  check(): number {
    const limits = this.#deps.readLimits();
    this.#pressure = Math.max(
      0,
      ...limits.map((limit) => findMemoryPressure(limit.bytes, limit.freeBytes)),
    );
    const [tightest] = limits
      .map(({ bytes, freeBytes }) => ({
        limitBytes: bytes,
        freeBytes,
        marginBytes: findMemoryMarginBytes(bytes),
      }))
      .sort((a, b) => a.freeBytes - a.marginBytes - (b.freeBytes - b.marginBytes));
    const { freeBytes = Infinity, marginBytes = 0 } = tightest ?? {};
    const wasShort = this.isShort;
    const isCritical = freeBytes < marginBytes * CRITICAL_SHARE;
    this.#shortage = tightest && freeBytes < marginBytes ? { ...tightest, isCritical } : undefined;
    const hasChanged = Math.abs(freeBytes - this.#measuredAtBytes) >= CHANGE_BYTES;
    const bytesPerMs = BYTES_PER_CORE_MS * this.#deps.cores;
    if (this.isShort) {
      // While the kernel swaps, VMs grow without a change of the free memory.
      this.#measure(freeBytes);
      this.#freezeGrowing(freeBytes, marginBytes);
      if (this.#vms.size === 0) return PERIOD_MS.mostInShortage;
      const calmMs = hasChanged || this.isUrgent ? 0 : freeBytes / 4 / bytesPerMs;
      return Math.min(PERIOD_MS.mostInShortage, Math.max(PERIOD_MS.least, calmMs));
    }
    if (wasShort) this.thawAll();
    if (freeBytes >= 2 * marginBytes) {
      this.#vms.clear();
      this.#measuredAtBytes = Infinity;
    } else if (wasShort || hasChanged) {
      this.#measure(freeBytes);
      for (const vm of this.#vms.values()) vm.markBytes = vm.bytes;
    }
    const safeMs = (freeBytes - marginBytes / 2) / bytesPerMs;
    return Math.min(PERIOD_MS.most, Math.max(PERIOD_MS.least, safeMs));
  }

  /** Undefined while there is enough memory. */
  read(): MemoryShortage | undefined {
    this.check();
    if (this.#shortage === undefined) return undefined;
    const vms = [...this.#vms].map(
      ([pid, { dir, bytes, firstBytes, isFrozen, isReleased }]): GrowingVm => {
        return { pid, dir, bytes, grownBytes: bytes - firstBytes, isFrozen, isReleased };
      },
    );
    const { limitBytes, marginBytes } = this.#shortage;
    const capacityBytes = limitBytes - marginBytes - this.#deps.measureDaemon();
    return { ...this.#shortage, capacityBytes, vms };
  }

  thaw(pid: number): boolean {
    const vm = this.#vms.get(pid);
    if (this.#shortage === undefined || vm?.isFrozen !== true) return true;
    if (this.#shortage.freeBytes < this.#shortage.marginBytes * THAW_SHARE) return false;
    this.#deps.processes.signal(pid, "SIGCONT");
    Object.assign(vm, { markBytes: vm.bytes, isFrozen: false, leastShare: THAW_SHARE });
    return true;
  }

  release(pid: number): void {
    const vm = this.#vms.get(pid);
    if (vm === undefined || !this.isShort) return;
    if (vm.isFrozen) this.#deps.processes.signal(pid, "SIGCONT");
    const leastShare = vm.isReleased && vm.isFrozen ? LAST_SHARE / 2 : LAST_SHARE;
    Object.assign(vm, { markBytes: vm.bytes, isFrozen: false, isReleased: true, leastShare });
  }

  kill(pid: number): void {
    if (this.#deps.processes.list().some((vmProcess) => vmProcess.pid === pid))
      this.#deps.processes.signal(pid, "SIGKILL");
  }

  thawAll(): void {
    for (const [pid, vm] of this.#vms) {
      if (vm.isFrozen) this.#deps.processes.signal(pid, "SIGCONT");
      vm.isFrozen = vm.isReleased = false;
      vm.leastShare = 0;
    }
  }

  #measure(freeBytes: number): void {
    const before = this.#vms;
    this.#vms = new Map();
    this.#measuredAtBytes = freeBytes;
    for (const { pid, dir, bytes } of this.#deps.processes.list()) {
      const vm = before.get(pid) ?? {
        dir,
        bytes,
        firstBytes: bytes,
        markBytes: bytes,
        isFrozen: false,
        isReleased: false,
        leastShare: 0,
      };
      vm.bytes = bytes;
      this.#vms.set(pid, vm);
    }
  }

  /** The more VMs grow, the less each may take, so that together they leave half of the margin. */
  #freezeGrowing(freeBytes: number, marginBytes: number): void {
    const growing = [...this.#vms].filter(([, vm]) => vm.bytes - vm.markBytes >= MIN_GROWTH_BYTES);
    const allowedBytes = freeBytes / (7 + growing.length);
    for (const [pid, vm] of growing) {
      const isOver =
        freeBytes < marginBytes * vm.leastShare ||
        (!vm.isReleased && vm.bytes - vm.markBytes > allowedBytes);
      if (!isOver || vm.isFrozen) continue;
      this.#deps.processes.signal(pid, "SIGSTOP");
      vm.isFrozen = true;
    }
  }
}
