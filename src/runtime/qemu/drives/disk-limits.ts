/**
 * Limits the disk I/O of a guest in QEMU. A cgroup's `io.max` would need the host's block device,
 * which some filesystems hide, and does not count what the host's page cache serves.
 */
import type { SandboxLimits } from "../../../domain/index.ts";
import type { Qmp } from "../qmp.ts";

/** Sets the limits of a new VM, which has none yet. */
export async function limitDisks(qmp: Qmp, limits: SandboxLimits = {}): Promise<void> {
  if ((limits.disk_bytes_per_s ?? limits.disk_iops) !== undefined)
    await replaceDiskLimits(qmp, limits);
}

/** The limits belong to the guest's drives, so they also hold for later overlays. */
export async function replaceDiskLimits(qmp: Qmp, limits: SandboxLimits): Promise<void> {
  const { disk_bytes_per_s: bps = 0, disk_iops: iops = 0 } = limits;
  const rates = { bps, bps_rd: 0, bps_wr: 0, iops, iops_rd: 0, iops_wr: 0 };
  for (const { qdev } of (await qmp.execute("query-block")) as { qdev?: string }[]) {
    if (qdev === undefined) continue;
    // The drives of a group share its limits.
    await qmp.execute("block_set_io_throttle", { id: qdev, group: "sandbox", ...rates });
  }
}
