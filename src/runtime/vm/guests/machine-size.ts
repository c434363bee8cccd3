/**
 * A guest may use less than its machine has. The other processors and blocks of memory are offline,
 * and the agent brings them online on request.
 */
import type { GuestSize } from "../../../domain/index.ts";
import type { MachineConfig } from "../hypervisor.ts";

/** The unit in which Linux brings memory online and offline. */
export const MEMORY_BLOCK_MIB = 128;

type Machine = Pick<MachineConfig, "cpus" | "memoryMib" | "online" | "sizeLimit">;

/** The last block of the memory that a guest has booted with may be smaller than the others. */
export const countBlocks = (memoryMib: number): number => Math.ceil(memoryMib / MEMORY_BLOCK_MIB);

export const onlineSize = ({ online, cpus, memoryMib }: Machine): GuestSize =>
  online ?? { cpus, memoryMib };

const offlineBlocks = (machine: Machine): number =>
  countBlocks(machine.memoryMib) - countBlocks(onlineSize(machine).memoryMib);

export const maxSize = (machine: Machine): GuestSize =>
  machine.sizeLimit ?? {
    cpus: machine.cpus,
    memoryMib: onlineSize(machine).memoryMib + offlineBlocks(machine) * MEMORY_BLOCK_MIB,
  };

/**
 * The `maxSize` for a new boot of the guest's disk. Undefined for a machine that was never resized.
 */
export const roomToGrow = (machine: Machine): GuestSize | undefined =>
  machine.online && maxSize(machine);

export const hasOfflineMemory = (machine: Machine): boolean => offlineBlocks(machine) > 0;

/** Gives the machine with the fewest blocks online that hold the size. Unchanged if it has them. */
export function withOnlineSize<M extends Machine>(machine: M, size: GuestSize): M {
  const before = onlineSize(machine);
  const blocks = countBlocks(size.memoryMib - before.memoryMib);
  if (blocks === 0 && size.cpus === before.cpus) return machine;
  const memoryMib = before.memoryMib + blocks * MEMORY_BLOCK_MIB;
  return { ...machine, online: { cpus: size.cpus, memoryMib } };
}

/** Enlarges the machine of a guest that is about to boot, so that the guest can grow to `max`. */
export function withRoomFor(machine: MachineConfig, max: GuestSize | undefined): MachineConfig {
  const { cpus, memoryMib } = machine;
  const added = Math.max(0, countBlocks((max?.memoryMib ?? 0) - memoryMib));
  if (max === undefined || (added === 0 && max.cpus <= cpus)) return machine;
  return {
    ...machine,
    cpus: Math.max(cpus, max.cpus),
    memoryMib: added === 0 ? memoryMib : (countBlocks(memoryMib) + added) * MEMORY_BLOCK_MIB,
    online: { cpus, memoryMib },
  };
}
