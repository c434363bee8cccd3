/** The disk of a VM that boots. */
import { assertOverlay, mergeOverlays } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import type { BootConfig } from "../vm/hypervisor.ts";
import type { DiskLayer } from "./command.ts";

/**
 * Creates the writable overlay at `path`.
 * @returns the layers below it, topmost first
 */
export async function createBootDisk(
  { rootfsPath, diskBytes, overlays }: BootConfig,
  path: string,
  signal: AbortSignal,
): Promise<DiskLayer[]> {
  const rootfs = { path: rootfsPath, format: "raw" } as const;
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
