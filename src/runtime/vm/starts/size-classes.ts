/** The machines of base snapshots, and which of them a guest gets. */
import {
  type GuestSize,
  type GuestSpec,
  MAX_GUEST_SIZE,
  MIN_GUEST_MEMORY_MIB,
  fitsSize,
  needsOwnBoot,
  toGuestSize,
} from "../../../domain/index.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { MEMORY_BLOCK_MIB, countBlocks } from "../guests/machine-size.ts";

export interface SizeClass {
  readonly max: GuestSize;
  /** The memory that is online in the base, and the least that its sandboxes have. */
  readonly bootMib: number;
  /** The machine has drives for at least this many volumes. */
  readonly volumeCount?: number | undefined;
}

/** Small machines first: QEMU keeps a thread and tables also for what is offline. */
const MAX_SIZES: readonly GuestSize[] = [
  { cpus: 4, memoryMib: 4_096 },
  { cpus: 16, memoryMib: 16_384 },
  MAX_GUEST_SIZE,
];

/**
 * Bringing memory online takes time, and takes 1.6 % of its size from the host for each sandbox.
 * Sandboxes of the default size or more therefore get a base snapshot with this much memory online.
 */
const DEFAULT_BOOT_MIB = 2_048;

/** A guest's kernel keeps more than this share for itself, so programs get no more than their size. */
const MAX_EXCESS_SHARE = 1 / 32;

/** Finds the smallest class for a sandbox that starts with `size`, and may grow to `wanted`. */
export function findSizeClass(
  size: GuestSize,
  wanted: GuestSize,
  volumeCount?: number,
): SizeClass | undefined {
  const max = MAX_SIZES.find((size) => fitsSize(wanted, size));
  if (max === undefined) return undefined;
  const isLarge = countBlocks(size.memoryMib) >= countBlocks(DEFAULT_BOOT_MIB);
  // The kernel keeps tables for each possible processor.
  const least = max === MAX_GUEST_SIZE ? 2 * MIN_GUEST_MEMORY_MIB : MIN_GUEST_MEMORY_MIB;
  return { max, bootMib: isLarge ? DEFAULT_BOOT_MIB : least, volumeCount };
}

/**
 * Finds the class in which the sandboxes of an on-demand template can double their size. Undefined
 * for a template whose started program is saved, so that its sandboxes are ready at once.
 */
export function findTemplateClass(guest: GuestSpec): SizeClass | undefined {
  if (needsOwnBoot(guest)) return undefined;
  const size = toGuestSize(guest);
  const doubled = { cpus: size.cpus * 2, memoryMib: size.memoryMib * 2 };
  return findSizeClass(size, doubled) ?? findSizeClass(size, size);
}

/** Raises the memory of a class that is too small for the node's kernel. */
export function fitKernel(sizeClass: SizeClass, { record }: GuestAssets): SizeClass {
  return { ...sizeClass, bootMib: Math.max(sizeClass.bootMib, record.min_memory_mib) };
}

/** Reports whether whole blocks give a guest of the class about that much memory. */
export function reachesMemory({ bootMib }: SizeClass, memoryMib: number): boolean {
  const onlineMib = bootMib + Math.max(0, countBlocks(memoryMib - bootMib)) * MEMORY_BLOCK_MIB;
  return onlineMib <= memoryMib * (1 + MAX_EXCESS_SHARE);
}

export const toBaseGuest = ({ bootMib }: Pick<SizeClass, "bootMib">): GuestSpec => ({
  command: [],
  args: [],
  env: [],
  workingDir: "/",
  // Most templates have two processors, so their starts need not change the number.
  cpuMillis: 2_000,
  memoryMib: bootMib,
  exposedPorts: [],
});
