/** What the QEMU of one VM needs from its host, and so all that it gets. */
import { join } from "node:path";
import type { GuestSpec } from "../../../domain/index.ts";
import { OVERLAYS } from "../../disk/disk-folder.ts";
import { DISK_SOCKET } from "../../nbd/messages.ts";
import type { VmResources } from "../../vm/cgroups/cgroup-settings.ts";
import type { MachineConfig } from "../../vm/hypervisor.ts";
import { onlineSize } from "../../vm/guests/machine-size.ts";
import { CODE_CACHE_MIB, VM_FDS, VM_FILES, type VmOptions } from "../command.ts";
import type { Access } from "./launcher.ts";
import type { Accelerator } from "../machines/machine-type.ts";

/**
 * The VM's folder as a whole is not included: it has links to files that other sandboxes share, and
 * the record in which the daemon trusts.
 * @param statePath the state file, for a restore
 */
export function toAccess(vm: VmOptions, statePath: string | undefined): Access {
  const { memory, start, rootfs, volumes = [], packs = [] } = vm;
  const drives = [vm.disk, ...volumes];
  const folders = drives.flatMap(({ dir }) => dir ?? []);
  return {
    read: [
      ...(rootfs === undefined || rootfs.onDemand !== undefined ? [] : [rootfs.path]),
      ...drives
        .flatMap(({ dir, files }) => files.slice(dir === undefined ? 0 : 1))
        .map(({ path }) => path)
        // A rule for a file keeps its space until the VM ends, even after a merge has deleted it.
        .filter((path) => !folders.some((dir) => path.startsWith(`${dir}/`))),
      ...(start === "incoming" ? [] : [start.boot.kernel, ...start.boot.files.paths]),
      ...[statePath, vm.firmware].filter((path) => path !== undefined),
    ],
    write: memory?.share === true ? [memory.path] : [],
    // By folder and not by file, so that the right to write ends when an overlay is sealed.
    readIn: folders,
    writeIn: folders.map((dir) => join(dir, OVERLAYS)),
    macsDir: vm.macsDir,
    // Only a restored VM is saved while it runs.
    ...(memory?.share === false && { privateMemory: memory.path, scratch: VM_FILES.scratch }),
    ...(packs.length === 0 ? {} : { layer: [VM_FILES.plan, ...packs] }),
    listen: [VM_FILES.qmp, VM_FILES.agent],
    ...(rootfs?.onDemand === undefined && vm.changesRootfs !== true ? {} : { disk: DISK_SOCKET }),
    monitorFd: VM_FDS.ownMonitor,
    usesKvm: vm.accelerator === "kvm",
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
