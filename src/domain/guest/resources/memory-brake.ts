/** The port that keeps VMs from reaching the memory limit of the daemon's container or service. */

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
  readonly vms: readonly GrowingVm[];
}

export interface MemoryBrake {
  /** Calls the listener several times a second during a shortage, until the result is called. */
  onShortage(listener: () => void): () => void;
  /** Undefined while there is enough memory. */
  read(): Promise<MemoryShortage | undefined>;
  /** Lets a VM run into the margin. It is frozen again when little of that is left. */
  release(pid: number): Promise<void>;
  kill(pid: number): Promise<void>;
}

/** Less growth is no reason to prefer a VM to a larger one. */
const MIN_GROWTH_BYTES = 8 * 1_048_576;

/** Orders VMs by which should give up its memory first: those that have grown, then the largest. */
export function rankVms(vms: readonly GrowingVm[]): GrowingVm[] {
  const growth = ({ grownBytes, isFrozen }: GrowingVm) =>
    isFrozen || grownBytes >= MIN_GROWTH_BYTES ? grownBytes : 0;
  return [...vms].sort((a, b) => growth(b) - growth(a) || b.bytes - a.bytes);
}
