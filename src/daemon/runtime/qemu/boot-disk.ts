/** The disk of a VM that boots. */
import { assertOverlay, mergeOverlays } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { findRootfs } from "../disk/rootfs-file.ts";
import type { BootConfig } from "../vm/hypervisor.ts";
import type { DiskLayer } from "./command.ts";

/** The lowest layer of a disk. If it is neither a file nor on demand, QEMU's start says so. */
export async function toRootfsLayer(path: string): Promise<DiskLayer> {
  const { onDemand } = (await findRootfs(path).catch(() => undefined)) ?? {};
  return { path, format: "raw", ...(onDemand === undefined ? {} : { onDemand }) };
}

/**
 * Creates the writable overlay at `path`.
 * @returns the layers below it, topmost first
 */
export async function createBootDisk(
  { rootfsPath, diskBytes, overlays }: BootConfig,
  path: string,
  signal: AbortSignal,
): Promise<DiskLayer[]> {
  const rootfs = await toRootfsLayer(rootfsPath);
  if (overlays?.mode === "copy") {
    // This also rebuilds the reference counts, which a power cut may have left wrong.
    await mergeOverlays(overlays.paths, path, diskBytes, rootfs, { signal });
    return [rootfs];
  }
  const paths = overlays?.paths ?? [];
  for (const overlay of paths) await assertOverlay(overlay, diskBytes);
  await writeOverlay(path, diskBytes, rootfs);
  return [...paths.map((one) => ({ path: one, format: "qcow2" }) as const), rootfs];
}
