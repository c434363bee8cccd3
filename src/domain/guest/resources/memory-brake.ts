/** The port that keeps VMs from filling the memory of their host, container or service. */
import { findMemoryMarginBytes } from "../../base/host-limits.ts";

export interface GrowingVm {
  readonly pid: number;
  /** Its working directory, without symbolic links. */
  readonly dir: string;
  /** The memory that it has written. */
  readonly bytes: number;
  /** Since the free memory has come near the margin. */
  readonly grownBytes: number;
  /** It does not run, and responds to nothing, until it is released or the shortage ends. */
  readonly isFrozen: boolean;
  readonly isReleased: boolean;
}

/** Less than the margin is free below a limit. */
export interface MemoryShortage {
  readonly limitBytes: number;
  readonly freeBytes: number;
  readonly marginBytes: number;
  /** What guests could have if only the daemon ran beside them. */
  readonly capacityBytes: number;
  /** So little is free that guests must give up their memory even if none of them grows. */
  readonly isCritical: boolean;
  readonly vms: readonly GrowingVm[];
}

export interface MemoryBrake {
  /** Call this every few seconds, and for a first guest. Without guests the brake reads less often. */
  watch(hasGuests: boolean): void;
  /** Calls the listener repeatedly during a shortage, until the result is called. */
  onShortage(listener: () => void): () => void;
  /** Calls the listener with each new result of `findMemoryPressure`, until the result is called. */
  onPressure(listener: (pressure: number) => void): () => void;
  /** Undefined while there is enough memory. */
  read(): Promise<MemoryShortage | undefined>;
  /** Lets a frozen VM grow a little more. @returns false if too little of the margin is left */
  thaw(pid: number): Promise<boolean>;
  /**
   * Lets a VM run into the margin. It is frozen again when little of that is left, and
   * after a second call when half as much is left.
   */
  release(pid: number): Promise<void>;
  kill(pid: number): Promise<void>;
}

/**
 * Returns how urgently guests are to return their file caches, in tenths from 0 to 1. The pressure
 * is full before the margin is reached, because freed pages take seconds to arrive at the host.
 */
export function findMemoryPressure(limitBytes: number, freeBytes: number): number {
  const marginBytes = findMemoryMarginBytes(limitBytes);
  const [ampleBytes, fullBytes] = [Math.min(6 * marginBytes, 0.6 * limitBytes), 2 * marginBytes];
  const share = (ampleBytes - freeBytes) / (ampleBytes - fullBytes);
  return Math.ceil(10 * Math.min(1, Math.max(0, share))) / 10;
}

/** Less growth is no reason to prefer a VM to a larger one. */
const MIN_GROWTH_BYTES = 8 * 1_048_576;

/** Orders VMs by which should give up its memory first: those that have grown, then the largest. */
export function rankVms(vms: readonly GrowingVm[]): GrowingVm[] {
  const growth = ({ grownBytes, isFrozen }: GrowingVm) =>
    isFrozen || grownBytes >= MIN_GROWTH_BYTES ? grownBytes : 0;
  return [...vms].sort((a, b) => growth(b) - growth(a) || b.bytes - a.bytes);
}
