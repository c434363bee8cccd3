/** What the QEMU of one VM needs from its host, and so all that it gets. */
import type { GuestSpec } from "../../../domain/index.ts";
import { DISK_SOCKET } from "../nbd/messages.ts";
import type { VmResources } from "../vm/cgroups/cgroup-settings.ts";
import type { MachineConfig } from "../vm/hypervisor.ts";
import { onlineSize } from "../vm/guests/machine-size.ts";
import { CODE_CACHE_MIB, VM_FILES, type Accelerator, type VmOptions } from "./command.ts";
import type { Access } from "./launcher.ts";
import { findOnDemand } from "./on-demand.ts";

/**
 * The VM's folder as a whole is not included: it has links to files that other sandboxes share, and
 * the record in which the daemon trusts.
 * @param statePath the state file, for a restore
 */
export function toAccess(vm: VmOptions, statePath: string | undefined): Access {
  const { memory, start, volumes = [], packs = [] } = vm;
  const volumePaths = (readOnly: boolean) =>
    volumes.filter((volume) => volume.readOnly === readOnly).map(({ path }) => path);
  return {
    read: [
      ...vm.below.filter((layer) => layer.onDemand === undefined).map(({ path }) => path),
      ...volumePaths(true),
      ...(start === "incoming" ? [] : [start.boot.kernel, start.boot.initrd]),
      ...[statePath, vm.firmware].filter((path) => path !== undefined),
    ],
    write: [vm.diskPath, ...volumePaths(false), ...(memory.share ? [memory.path] : [])],
    // Only a restored VM is saved while it runs.
    ...(memory.share ? {} : { privateMemory: memory.path, scratch: VM_FILES.scratch }),
    ...(packs.length === 0 ? {} : { layer: [VM_FILES.plan, ...packs] }),
    listen: [VM_FILES.qmp, VM_FILES.agent],
    ...(findOnDemand(vm) === undefined ? {} : { disk: DISK_SOCKET }),
    usesKvm: vm.accelerator === "kvm",
    isOnline: !vm.isolated,
  };
}

export function toResources(
  accelerator: Accelerator,
  machine: MachineConfig,
  guest: Pick<GuestSpec, "cpuMillis" | "limits">,
): VmResources {
  const { cpus, memoryMib } = onlineSize(machine);
  return {
    cpuMillis: guest.cpuMillis,
    ...(guest.limits === undefined ? {} : { limits: guest.limits }),
    memoryMib: memoryMib + (accelerator === "tcg" ? CODE_CACHE_MIB : 0),
    cpus: machine.cpus,
    ...(cpus < machine.cpus ? { onlineCpus: cpus } : {}),
  };
}
