/**
 * Warm VMs of a base snapshot. They get their disk, ports and network rules only with a sandbox, so
 * one pool serves all images.
 */
import type { DriverSnapshot, PoolKind } from "../../../domain/index.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import type { NetworkPolicy, RestoreConfig, RestoreDeps } from "../hypervisor.ts";
import { readDiskSize } from "../snapshots/template-save.ts";
import { toBaseGuest } from "./size-classes.ts";
import type { WarmVm } from "./warm-pool.ts";

/** Keeps of the guest's settings only those that a running VM cannot change. */
export const toBaseKind = (
  base: DriverSnapshot,
  bootMib: number,
  { isolated, network, limits }: NetworkPolicy,
): PoolKind => ({
  snapshot: base,
  guest: {
    ...toBaseGuest({ bootMib }),
    isolated: isolated === true && network === undefined,
    ...(limits && { limits }),
  },
});

/** @param rootfsPath an empty file system, on which the warm guest takes the steps of a start */
export async function withScratchDisk(
  rootfsPath: string,
  config: RestoreConfig,
): Promise<RestoreConfig> {
  const disk = { rootfsPath, diskBytes: await readDiskSize(rootfsPath) };
  return {
    ...config,
    record: { ...config.record, ...disk, awaitsImage: true },
    resources: { ...config.resources, skipsDiskSync: true },
    changesRootfs: true,
  };
}

/**
 * Gives a suspended warm VM the disk, ports and rules that a new VM with that configuration would
 * have.
 */
export async function assignImage(
  { hypervisor }: RestoreDeps,
  warm: WarmVm,
  kind: PoolKind,
  { snapshot, record, network, resources, guestPorts }: RestoreConfig,
): Promise<WarmVm> {
  const { vm } = warm;
  const { rootfsPath, diskBytes, machine } = record;
  const [disks, written] = [hypervisor.layeredDisks, snapshotDisk(snapshot.dir)];
  await disks.check(written);
  await disks.read(written, ({ files }) =>
    vm.rootDrive.insert(record, files, resources.skipsDiskSync !== true),
  );
  const ports = await vm.claimPorts(guestPorts, {});
  await vm.setNetwork(network, ports);
  if (resources.cpuMillis !== kind.guest.cpuMillis)
    await hypervisor.setResources(vm.process.id.pid, machine, resources);
  return { ...warm, ports, backing: { ...warm.backing, rootfsPath, diskBytes } };
}
