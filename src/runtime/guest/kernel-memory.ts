/** The least memory with which guests can boot. General kernels need more than those for clouds. */
import { AppError, MIN_GUEST_MEMORY_MIB } from "../../domain/index.ts";

/**
 * The kernel's tables and drivers take about half of this, and leave the rest to a small command.
 */
const WORKING_MIB = 32;

interface KernelRecord {
  readonly kernel_version: string;
  readonly min_memory_mib: number;
}

/** In whole blocks, as base snapshots need them. */
export function estimateMinMemoryMib(kernelBytes: number, initramfsBytes: number): number {
  // The archive stays in memory until the kernel has unpacked it.
  const mib = (kernelBytes + 2 * initramfsBytes) / 1_048_576 + WORKING_MIB;
  return Math.ceil(mib / MIN_GUEST_MEMORY_MIB) * MIN_GUEST_MEMORY_MIB;
}

/**
 * A user's guest does not silently get more memory, which no quota or admission would have counted.
 * @throws AppError size_unavailable
 */
export function assertKernelFits(record: KernelRecord, memoryMib: number): void {
  const minMib = record.min_memory_mib;
  if (Math.max(memoryMib, MIN_GUEST_MEMORY_MIB) >= minMib) return;
  throw new AppError(
    "size_unavailable",
    `this node's guest kernel ${record.kernel_version} needs at least ${minMib} MiB of memory, not ${memoryMib}`,
    {
      meta: {
        hint: "choose more memory, or a smaller kernel with `templatecenter guest install --kernel`",
      },
    },
  );
}
