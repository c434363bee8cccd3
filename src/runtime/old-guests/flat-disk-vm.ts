/**
 * A running VM of 0.2.0 or earlier. It was started on flat files, under fixed names for its block
 * nodes, and its confinement lets it open new files only in its scratch folder.
 */
import { existsSync } from "node:fs";
import { link, readdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { DamagedFile, type Clock } from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import type { ProcessId } from "../../system/processes/process-id.ts";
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

interface DiskFolder {
  readonly dir: string;
}

interface DiskFile {
  readonly kind: string;
  readonly path: string;
}

interface BlockNode {
  readonly "node-name": string;
  readonly drv: string;
}

interface FlatDiskVmDeps {
  readonly qmp: Monitor;
  readonly vm: { readonly id: ProcessId; readonly dir: string };
  readonly disks: {
    update(disk: DiskFolder, change: <Disk>(now: Disk) => Disk): Promise<unknown>;
    noteWriter(disk: DiskFolder, process: ProcessId): Promise<void>;
  };
  readonly clock: Clock;
}

const isMarked = (vmDir: string): boolean => existsSync(join(vmDir, MARK));

const isFlatFile = ({ kind }: DiskFile): boolean => kind === "qcow2" || kind === "raw";

/** @param rootDisk any other VM has that folder from its start */
export const isFlatDiskVm = (vmDir: string, rootDisk: DiskFolder): boolean =>
  isMarked(vmDir) || !existsSync(rootDisk.dir);

/** Implements `DriveAccess` of qemu/drives/drive-access.ts, which describes the methods. */
export class FlatDiskVm {
  readonly #deps: FlatDiskVmDeps;

  constructor(deps: FlatDiskVmDeps) {
    this.#deps = deps;
  }

  /**
   * Marks the VM before its disk gets a folder. Also ends the block jobs in which that release's
   * daemon may have been stopped.
   */
  async prepareChange(): Promise<void> {
    const { qmp, vm, clock } = this.#deps;
    if (isMarked(vm.dir)) return;
    const until = clock.monotonic() + JOBS_END_MS;
    const listJobs = async () => (await qmp.execute("query-block-jobs")) as { device: string }[];
    for (const { device } of await listJobs())
      await qmp.execute("block-job-cancel", { device, force: true });
    while ((await listJobs()).length > 0 && clock.monotonic() < until) await clock.sleep(POLL_MS);
    for (const name of SAVE_FILES) await rm(join(vm.dir, name), { force: true });
    await makeFolders(join(vm.dir, SCRATCH), 0o700);
    await writeFile(join(vm.dir, MARK), "", { mode: 0o600 });
  }

  /**
   * The VM writes straight to a volume's raw file, and is not noted as its writer. An overlay
   * without that note would be taken for that of a VM that has ended.
   */
  async prepareOverlay(disk: DiskFolder, written: DiskFile): Promise<void> {
    if (written.kind !== "raw") return;
    const { disks, vm } = this.#deps;
    // The note needs the folder, which this creates.
    await disks.update(disk, (flat) => flat);
    await disks.noteWriter(disk, vm.id);
  }

  /** The node of a flat file is `volume0`, `disk` or `layer`. */
  findNodeName(drive: string, file: DiskFile): string | undefined {
    if (!isFlatFile(file)) return undefined;
    return file.kind === "raw" ? drive : basename(file.path, ".qcow2");
  }

  /** That release has let QEMU name the node of a root file system that is a file. */
  findRootfsNode(nodes: readonly BlockNode[]): string | undefined {
    const unnamed = nodes.find((node) => node.drv === "raw" && node["node-name"].startsWith("#"));
    return unnamed?.["node-name"];
  }

  /** The snapshots of that release have added these nodes. */
  isLeftoverNode(name: string): boolean {
    return name.replace(/-\w+$/, "") === "layer" || name === "saved-clusters";
  }

  /** Other sandboxes may share a flat file, so no VM may get it in its scratch folder. */
  mayOpen(files: readonly DiskFile[]): boolean {
    return !files.some(isFlatFile);
  }

  /** @throws DamagedFile */
  async giveAccess(path: string): Promise<string> {
    const { dir } = this.#deps.vm;
    const linked = join(SCRATCH, basename(path));
    await rm(join(dir, linked), { force: true });
    await link(path, join(dir, linked)).catch((cause: unknown) => {
      const reason = "cannot be given to a VM of 0.2.0: pause and resume the sandbox";
      throw new DamagedFile(path, reason, cause);
    });
    return linked;
  }

  /**
   * The links of written overlays stay, because QEMU opens an overlay by its name again when the
   * guest stops writing to it.
   */
  async endAccess(listWrittenNodes: () => Promise<string[]>): Promise<void> {
    const { dir } = this.#deps.vm;
    if (!isMarked(dir)) return;
    const writtenNodes = await listWrittenNodes();
    const scratch = join(dir, SCRATCH);
    for (const name of await readdir(scratch)) {
      if (!LINK_NAME.test(name) || writtenNodes.some((node) => node.endsWith(name))) continue;
      await rm(join(scratch, name), { force: true });
    }
  }
}
