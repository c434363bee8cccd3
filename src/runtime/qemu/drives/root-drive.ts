/** Exchanges the root disk of a VM whose guest has no driver for that drive. */
import { rm } from "node:fs/promises";
import type { Clock } from "../../../domain/index.ts";
import { readDisk, replaceDiskFiles } from "../../disk/disk-folder.ts";
import type { LayeredDisks } from "../../disk/layered-disks.ts";
import type { DiskServer } from "../../nbd/disk-server.ts";
import { vmDisk } from "../../vm/folders/vm-folder.ts";
import type { FoundVm, RootDrive } from "../../vm/hypervisor.ts";
import { ROOT_DRIVE, ROOTFS_NODE, toDriveNode, toRootDrive } from "./block-nodes.ts";
import { passFile } from "../process/pass-file.ts";
import type { Qmp } from "../qmp.ts";
import { toRootfsFile, toRootfsNode } from "./rootfs-node.ts";

const EMPTY = { "node-name": "no-disk", driver: "null-co", size: 0, "read-zeroes": true };

export interface RootDriveDeps {
  readonly clock: Clock;
  readonly layeredDisks: LayeredDisks;
  readonly disks?: Pick<DiskServer, "attach">;
}

export function createRootDrive(
  qmp: Qmp,
  vm: FoundVm,
  { clock, layeredDisks, disks }: RootDriveDeps,
): RootDrive {
  const switchTo = async (node: { readonly "node-name": string }): Promise<void> => {
    const [devices] = await Promise.all([
      qmp.execute("query-block"),
      qmp.execute("blockdev-add", node),
    ]);
    // The root drive is the first on the command line.
    const [{ qdev, inserted }] = devices as [{ qdev: string; inserted: typeof node }];
    await Promise.all([
      qmp.execute("qom-set", { path: qdev, property: "drive", value: node["node-name"] }),
      qmp.execute("blockdev-del", { "node-name": inserted["node-name"] }),
    ]);
  };
  const addRootfs = async (path: string): Promise<void> => {
    const rootfs = await toRootfsFile(path);
    if (rootfs.onDemand !== undefined) await disks?.attach(vm.id, rootfs.onDemand);
    const opened =
      rootfs.onDemand === undefined ? { path: await passFile(vm.dir, path, clock) } : rootfs;
    await qmp.execute("blockdev-add", { ...toRootfsNode(opened) });
  };
  return {
    async eject() {
      await switchTo(EMPTY);
      await qmp.execute("blockdev-del", { "node-name": ROOTFS_NODE });
      for (const { path } of readDisk(vmDisk(vm.dir)).files) await rm(path);
    },
    async insert({ rootfsPath, diskBytes }, below, syncs) {
      // The disk server reads the image's manifest while the overlay is made.
      const adding = addRootfs(rootfsPath);
      adding.catch(() => undefined);
      const files = below.map((file) => ({ ...file, isInherited: true }));
      const wanted = await layeredDisks.withOverlay({ sizeBytes: diskBytes, files });
      const disk = await replaceDiskFiles(vmDisk(vm.dir).dir, wanted);
      await adding;
      await switchTo(toDriveNode(ROOT_DRIVE, toRootDrive(vm.dir, disk), ROOTFS_NODE, syncs));
    },
  };
}
