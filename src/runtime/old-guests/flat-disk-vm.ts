/**
 * A running VM of 0.2.0 or earlier. It was started on flat files, under fixed names for its block
 * nodes, and its confinement lets it open new files only in its scratch folder.
 */
import { existsSync } from "node:fs";
import { link, readdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { DamagedFile, type Clock } from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import type { Monitor } from "./running-vms.ts";

/** Tells such a VM from others once its disk has a folder. */
const MARK = "earlier-vm";
const SCRATCH = "scratch";
/** The links to overlays and layers in that folder. */
const LINK_NAME = /^[0-9a-f]{20}$|\.layer$/;
/** That release's files for the snapshot of a volume, and its link to `layer.qcow2`. */
const SAVE_FILES = ["saved-clusters.qcow2", "scratch/saved-clusters.qcow2", "scratch/layer.qcow2"];
const JOBS_END_MS = 300_000;
const POLL_MS = 5;

export const isFlatDiskVm = (vmDir: string): boolean => existsSync(join(vmDir, MARK));

/**
 * Call it before the disk of a running VM gets its folder. Also ends the block jobs in which that
 * release's daemon may have been stopped.
 */
export async function markFlatDiskVm(qmp: Monitor, vmDir: string, clock: Clock): Promise<void> {
  if (isFlatDiskVm(vmDir)) return;
  const until = clock.monotonic() + JOBS_END_MS;
  const listJobs = async () => (await qmp.execute("query-block-jobs")) as { device: string }[];
  for (const { device } of await listJobs())
    await qmp.execute("block-job-cancel", { device, force: true });
  while ((await listJobs()).length > 0 && clock.monotonic() < until) await clock.sleep(POLL_MS);
  for (const name of SAVE_FILES) await rm(join(vmDir, name), { force: true });
  await makeFolders(join(vmDir, SCRATCH), 0o700);
  await writeFile(join(vmDir, MARK), "", { mode: 0o600 });
}

/** Returns the path by which the VM can open the file. @throws DamagedFile */
export async function linkIntoScratch(vmDir: string, path: string): Promise<string> {
  const linked = join(SCRATCH, basename(path));
  await rm(join(vmDir, linked), { force: true });
  await link(path, join(vmDir, linked)).catch((cause: unknown) => {
    const reason = "cannot be given to a VM of 0.2.0: pause and resume the sandbox";
    throw new DamagedFile(path, reason, cause);
  });
  return linked;
}

/**
 * @param writtenNodes their links stay, because QEMU opens an overlay by its name again when the
 *   guest stops writing to it
 */
export async function removeScratchLinks(
  vmDir: string,
  writtenNodes: readonly string[],
): Promise<void> {
  const scratch = join(vmDir, SCRATCH);
  for (const name of await readdir(scratch)) {
    if (!LINK_NAME.test(name) || writtenNodes.some((node) => node.endsWith(name))) continue;
    await rm(join(scratch, name), { force: true });
  }
}

/** Names the node of a flat file that the guest writes to: `volume0`, `disk` or `layer`. */
export const toFlatNodeName = (
  drive: string,
  file: { readonly kind: string; readonly path: string },
): string => (file.kind === "raw" ? drive : basename(file.path, ".qcow2"));

/** Recognizes the nodes that the snapshots of that release have added to a VM. */
export const isFlatSaveNode = (name: string): boolean =>
  name.replace(/-\w+$/, "") === "layer" || name === "saved-clusters";

/** That release has let QEMU name the node of a root file system that is a file. */
export const findUnnamedRootfsNode = (
  nodes: readonly { readonly "node-name": string; readonly drv: string }[],
): string | undefined =>
  nodes.find((node) => node.drv === "raw" && node["node-name"].startsWith("#"))?.["node-name"];
