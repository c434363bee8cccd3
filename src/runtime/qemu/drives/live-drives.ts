/**
 * Changes the files behind the drives of a running VM. A disk's index lists a new overlay before
 * QEMU uses it, so no write is lost in a crash. Only QEMU knows which overlay the guest writes to.
 */
import { existsSync } from "node:fs";
import { link, readdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { DamagedFile, type Clock } from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { DISK_INDEX, isFlatFile, isLayer, isOverlay, readDisk } from "../../disk/disk-folder.ts";
import type { DiskFile } from "../../disk/file-reader.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { flush } from "../../vm/folders/snapshot-folders.ts";
import { vmDisk } from "../../vm/folders/vm-folder.ts";
import type { FoundVm, VmDrives, WrittenDisk } from "../../vm/hypervisor.ts";
import {
  ROOTFS_NODE,
  ROOT_DRIVE,
  fileNode,
  overlayNode,
  toDriveNode,
  toQemuPath,
  toWritableNode,
} from "./block-nodes.ts";
import { VM_FILES } from "../command.ts";
import { Qmp } from "../qmp.ts";
import { driveName } from "./volume-drives.ts";

/** These commands wait for the guest's requests and for a flush, which a slow disk may delay. */
const FLUSHING = { timeoutMs: 300_000 };
const POLL_MS = 5;
/** Marks a VM of an earlier release, which may open new files only in its scratch folder. */
const EARLIER_VM = "earlier-vm";
/** The links to overlays and layers in that folder. */
const LINK_NAME = /^[0-9a-f]{20}$|\.layer$/;
/** That release's node and files for the snapshot of a volume, and its link to `layer.qcow2`. */
const EARLIER_NODE = "saved-clusters";
const EARLIER_FILES = [
  "saved-clusters.qcow2",
  "scratch/saved-clusters.qcow2",
  "scratch/layer.qcow2",
];

interface BlockNode {
  readonly "node-name": string;
  readonly drv: string;
  readonly cache: { readonly "no-flush": boolean };
}

const toName = ({ slot }: WrittenDisk): string =>
  slot === undefined ? ROOT_DRIVE : driveName(slot);

/** Earlier releases have named their nodes `volume0`, `disk` and `layer`. */
function toNodeName(disk: WrittenDisk, file: DiskFile): string {
  if (file.kind === "raw") return toName(disk);
  return file.kind === "qcow2" ? basename(file.path, ".qcow2") : overlayNode(toName(disk), file);
}

interface DriveDeps {
  readonly qmp: Qmp;
  readonly vm: Pick<FoundVm, "id" | "dir">;
  readonly disks: LayeredDisks;
  readonly clock: Clock;
}

export class LiveDrives implements VmDrives {
  readonly #deps: DriveDeps;

  constructor(deps: DriveDeps) {
    this.#deps = deps;
  }

  async prepareSwitch(written: readonly WrittenDisk[]): Promise<() => Promise<unknown>> {
    const { qmp, vm, disks } = this.#deps;
    const actions: object[] = [];
    await this.#markEarlierVm();
    for (const disk of written) {
      const { node, file, syncs } = await this.#findActive(disk);
      if (file.kind === "raw") {
        // Before there is an overlay, which would be taken for that of a VM that has ended.
        await disks.update(disk, (flat) => flat);
        await disks.noteWriter(disk, vm.id);
      }
      // QEMU would flush the earlier overlay while the guest is suspended.
      if (syncs) await flush(file.path);
      const { files } = await disks.update(disk, (now) => disks.withOverlay(now));
      const { path } = await this.#giveAccess(files[0] ?? file);
      const overlay = overlayNode(toName(disk), { path });
      await qmp.execute("blockdev-add", { ...toWritableNode(overlay, path, syncs), backing: null });
      actions.push({ type: "blockdev-snapshot", data: { node, overlay } });
    }
    return () => qmp.execute("transaction", { actions }, FLUSHING);
  }

  async settle(disk: WrittenDisk): Promise<void> {
    const { qmp, disks } = this.#deps;
    const { node, file, syncs } = await this.#findActive(disk);
    const before = await this.#listNodes();
    await disks.read(disk, async ({ files: [, ...below], sizeBytes }) => {
      // Other sandboxes may share a flat file, so an earlier VM must not get it in its scratch
      // folder.
      if (!isOverlay(file) || (this.#isEarlierVm() && below.some(isFlatFile))) return;
      // QEMU opens the overlay by its name again, and would continue with a damaged replacement.
      await disks.checkFile(file, sizeBytes);
      const bottom = disk.slot === undefined ? findRootfsNode(before) : null;
      const head = `${toName(disk)}-${disks.newId()}`;
      if (below.length > 0) {
        const files = await Promise.all(below.map((one) => this.#giveAccess(one)));
        await qmp.execute("blockdev-add", toDriveNode(head, { files }, bottom, syncs));
      }
      const changed = {
        ...toWritableNode(node, "", syncs),
        file: fileNode(node),
        backing: below.length > 0 ? head : bottom,
      };
      await qmp.execute("blockdev-reopen", { options: [changed] }, FLUSHING);
    });
    const isOwn = (name: string) =>
      [toName(disk), "layer"].includes(name.replace(/-\w+$/, "")) || name === EARLIER_NODE;
    await this.#closeUnused(
      before.map((one) => one["node-name"]).filter((name) => isOwn(name) && name !== node),
    );
    await this.#removeLinks();
  }

  async resize(disk: WrittenDisk, size: number): Promise<void> {
    await this.#deps.qmp.execute("block_resize", {
      "node-name": (await this.#findActive(disk)).node,
      size,
    });
  }

  /** Drops the overlays of an interrupted switch, so that the guest writes to the topmost file. */
  async #findActive(disk: WrittenDisk) {
    const { disks } = this.#deps;
    const devices = await this.#listDevices();
    for (const [position, file] of readDisk(disk).files.entries()) {
      if (isLayer(file)) break;
      const node = toNodeName(disk, file);
      const { inserted } = devices.find((one) => one.inserted?.["node-name"] === node) ?? {};
      if (inserted === undefined) continue;
      if (position > 0) {
        await this.#markEarlierVm();
        await disks.update(disk, ({ sizeBytes, files }) => ({
          sizeBytes,
          files: files.slice(position),
        }));
      }
      return { node, file, syncs: !inserted.cache["no-flush"] };
    }
    throw new DamagedFile(join(disk.dir, DISK_INDEX), "lacks the file that the guest writes to");
  }

  #listDevices = async () =>
    (await this.#deps.qmp.execute("query-block", {}, FLUSHING)) as { inserted?: BlockNode }[];

  #listNodes = async () =>
    (await this.#deps.qmp.execute("query-named-block-nodes", { flat: true })) as BlockNode[];

  /** QEMU refuses to close a node while another node or a drive uses it. */
  async #closeUnused(nodes: readonly string[]): Promise<void> {
    const left: string[] = [];
    for (const node of nodes) {
      await this.#deps.qmp
        .execute("blockdev-del", { "node-name": node }, FLUSHING)
        .catch(() => left.push(node));
    }
    if (left.length < nodes.length) await this.#closeUnused(left);
  }

  #isEarlierVm = (): boolean => existsSync(join(this.#deps.vm.dir, EARLIER_VM));

  /** Also ends the block jobs in which that release's daemon may have been stopped. */
  async #markEarlierVm(): Promise<void> {
    const { qmp, vm, clock } = this.#deps;
    if (existsSync(vmDisk(vm.dir).dir) || this.#isEarlierVm()) return;
    const until = clock.monotonic() + FLUSHING.timeoutMs;
    const listJobs = async () => (await qmp.execute("query-block-jobs")) as { device: string }[];
    for (const { device } of await listJobs())
      await qmp.execute("block-job-cancel", { device, force: true });
    while ((await listJobs()).length > 0 && clock.monotonic() < until) await clock.sleep(POLL_MS);
    for (const name of EARLIER_FILES) await rm(join(vm.dir, name), { force: true });
    await makeFolders(join(vm.dir, VM_FILES.scratch), 0o700);
    await writeFile(join(vm.dir, EARLIER_VM), "", { mode: 0o600 });
  }

  /** Returns the path by which QEMU can open the file. */
  async #giveAccess({ kind, path }: DiskFile): Promise<DiskFile> {
    const { dir } = this.#deps.vm;
    if (!this.#isEarlierVm()) return { kind, path: toQemuPath(dir, path) };
    const linked = join(VM_FILES.scratch, basename(path));
    await rm(join(dir, linked), { force: true });
    await link(path, join(dir, linked)).catch((cause: unknown) => {
      const reason = "cannot be given to a VM of 0.2.0: pause and resume the sandbox";
      throw new DamagedFile(path, reason, cause);
    });
    return { kind, path: linked };
  }

  /** QEMU opens an overlay by its name again when the guest stops writing to it. */
  async #removeLinks(): Promise<void> {
    if (!this.#isEarlierVm()) return;
    const scratch = join(this.#deps.vm.dir, VM_FILES.scratch);
    const written = (await this.#listDevices()).map(({ inserted }) => inserted?.["node-name"]);
    for (const name of await readdir(scratch)) {
      if (!LINK_NAME.test(name) || written.some((node) => node?.endsWith(name))) continue;
      await rm(join(scratch, name), { force: true });
    }
  }
}

/** An earlier release has let QEMU name the node of a root file system that is a file. */
function findRootfsNode(nodes: readonly BlockNode[]): string {
  if (nodes.some((one) => one["node-name"] === ROOTFS_NODE)) return ROOTFS_NODE;
  return (
    nodes.find((one) => one.drv === "raw" && one["node-name"].startsWith("#"))?.["node-name"] ??
    ROOTFS_NODE
  );
}
