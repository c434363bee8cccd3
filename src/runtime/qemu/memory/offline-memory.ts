/**
 * Boots a guest with a part of its machine offline. The machine has all its memory from the start,
 * in one file. The kernel boots without the upper part, and an ACPI table describes that part as a
 * memory device. Its blocks cost neither time nor memory while they are offline, whereas memory
 * that the kernel has booted with keeps 1.6 % for its page structures.
 */
import { MAX_MEMORY_PARAMETER } from "../../guest/guest-init.ts";
import type { MachineConfig } from "../../vm/hypervisor.ts";
import { hasOfflineMemory, onlineSize } from "../../vm/guests/machine-size.ts";

/** The kernel's parameters. None for a guest that uses its whole machine. */
export function offlineParameters(machine: MachineConfig): string[] {
  const { cpus, memoryMib } = onlineSize(machine);
  const processors = cpus < machine.cpus ? [`maxcpus=${cpus}`] : [];
  if (!hasOfflineMemory(machine)) return processors;
  return [
    ...processors,
    "memhp_default_state=offline",
    // Each block holds its own page structures.
    "memory_hotplug.memmap_on_memory=1",
    // These tables keep the size that they get at the boot; a small guest gets those of 1 GiB.
    ...(memoryMib < 1_024
      ? ["dhash_entries=131072", "ihash_entries=65536", "thash_entries=8192"]
      : []),
    `${MAX_MEMORY_PARAMETER}=${machine.memoryMib}`,
  ];
}
