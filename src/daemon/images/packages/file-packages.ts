/** Lists the packages in an ext4 filesystem, on the caller's thread. */
import type { PackageList, RootfsLocation } from "../../../domain/index.ts";
import { Ext4Reader } from "../ext4/reader.ts";
import { LAYER_LIMITS } from "../../../formats/tar/limits.ts";
import { readPackages } from "./read-packages.ts";
import { openRootfs } from "./rootfs-reader.ts";

/** @throws Error if the filesystem can't be read */
export async function readFilePackages(location: RootfsLocation): Promise<PackageList> {
  const rootfs = openRootfs(location);
  try {
    return await readPackages(new Ext4Reader(rootfs.read), LAYER_LIMITS, { find: () => undefined });
  } finally {
    rootfs.close();
  }
}
