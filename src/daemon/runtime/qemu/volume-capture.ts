/**
 * Turns a copy of a volume that a guest is writing to into a copy as of one moment. While the image
 * is copied, a backup job saves each cluster to an overlay before the guest first changes it. The
 * overlay is then applied to the copy.
 */
import { link, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../storage/durable.ts";
import { applyOverlay } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import type { VolumeCapture } from "../vm/hypervisor.ts";
import { VM_FILES } from "./command.ts";
import { endJobs } from "./disk-layer.ts";
import type { Qmp } from "./qmp.ts";
import { driveName } from "./volume-drives.ts";

/** Name of the overlay's block node, and of the job. */
const SAVED = "saved-clusters";

async function findNode(qmp: Qmp, name: string) {
  const nodes = (await qmp.execute("query-named-block-nodes", { flat: true })) as {
    "node-name": string;
    image: { "virtual-size": number };
  }[];
  return nodes.find((node) => node["node-name"] === name);
}

/** Ends the job, and makes QEMU write and close the overlay. */
async function closeOverlay(qmp: Qmp, clock: Clock): Promise<void> {
  if ((await findNode(qmp, SAVED)) === undefined) return;
  await endJobs(qmp, clock);
  await qmp.execute("blockdev-del", { "node-name": SAVED });
}

/** Removes what `captureVolume` uses, also after a daemon has died in it. */
export async function endCapture(qmp: Qmp, vmDir: string, clock: Clock): Promise<void> {
  await closeOverlay(qmp, clock);
  for (const name of [VM_FILES.savedLink, VM_FILES.saved]) {
    await rm(join(vmDir, name), { force: true });
  }
}

/** The VM must have no other block job. @throws Error, AppError driver_unavailable */
export async function captureVolume(
  qmp: Qmp,
  vmDir: string,
  clock: Clock,
  { slot, to, copy }: VolumeCapture,
): Promise<void> {
  const device = driveName(slot);
  // The image may have grown without QEMU's knowledge.
  const sizeBytes = (await findNode(qmp, device))?.image["virtual-size"] ?? 0;
  const overlay = join(vmDir, VM_FILES.saved);
  try {
    await writeOverlay(overlay, sizeBytes, { path: device, format: "raw" });
    await makeFolders(join(vmDir, VM_FILES.scratch), 0o750);
    await link(overlay, join(vmDir, VM_FILES.savedLink));
    await qmp.execute("blockdev-add", {
      driver: "qcow2",
      "node-name": SAVED,
      cache: { direct: false, "no-flush": true },
      file: { driver: "file", filename: VM_FILES.savedLink },
      backing: null,
    });
    await qmp.execute("blockdev-backup", { "job-id": SAVED, device, target: SAVED, sync: "none" });
    await copy();
    const jobs = (await qmp.execute("query-block-jobs")) as { device: string }[];
    if (!jobs.some((job) => job.device === SAVED))
      throw new Error("the backup job has ended early");
    await closeOverlay(qmp, clock);
    await applyOverlay(overlay, to, sizeBytes);
  } finally {
    await endCapture(qmp, vmDir, clock);
  }
}
