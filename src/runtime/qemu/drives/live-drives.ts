/**
 * Changes the files behind the drives of a running VM. A disk's index lists a new overlay before
 * QEMU uses it, so no write is lost in a crash. Only QEMU knows which overlay the guest writes to.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { DamagedFile, type Clock } from "../../../domain/index.ts";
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
import { Qmp } from "../qmp.ts";
import { driveName } from "./volume-drives.ts";
import {
  findUnnamedRootfsNode,
  isFlatDiskVm,
  isFlatSaveNode,
  linkIntoScratch,
  markFlatDiskVm,
  removeScratchLinks,
  toFlatNodeName,
} from "../../old-guests/index.ts";

/** These commands wait for the guest's requests and for a flush, which a slow disk may delay. */
const FLUSHING = { timeoutMs: 300_000 };

interface BlockNode {
  readonly "node-name": string;
  readonly drv: string;
  readonly cache: { readonly "no-flush": boolean };
}

const toName = ({ slot }: WrittenDisk): string =>
  slot === undefined ? ROOT_DRIVE : driveName(slot);

const toNodeName = (disk: WrittenDisk, file: DiskFile): string =>
  isFlatFile(file) ? toFlatNodeName(toName(disk), file) : overlayNode(toName(disk), file);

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
    await this.#markIfFlat();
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
    const { qmp, vm, disks } = this.#deps;
    const { node, file, syncs } = await this.#findActive(disk);
    const before = await this.#listNodes();
    await disks.read(disk, async ({ files: [, ...below], sizeBytes }) => {
      // Other sandboxes may share a flat file, so no VM may get it in its scratch folder.
      if (!isOverlay(file) || (isFlatDiskVm(vm.dir) && below.some(isFlatFile))) return;
      // QEMU opens the overlay by its name again, and would continue with a damaged replacement.
      await disks.checkFile(file, sizeBytes);
      const bottom = disk.slot === undefined ? findRootfsNode(before) : null;
      const head = `${toName(disk)}-${disks.newId()}`;
      if (below.length > 0) {
        const files = await Promise.all(below.map((diskEntry) => this.#giveAccess(diskEntry)));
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
      name.replace(/-\w+$/, "") === toName(disk) || isFlatSaveNode(name);
    await this.#closeUnused(
      before.map((node) => node["node-name"]).filter((name) => isOwn(name) && name !== node),
    );
    if (isFlatDiskVm(vm.dir)) await removeScratchLinks(vm.dir, await this.#listWrittenNodes());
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
      const { inserted } = devices.find((device) => device.inserted?.["node-name"] === node) ?? {};
      if (inserted === undefined) continue;
      if (position > 0) {
        await this.#markIfFlat();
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

  async #markIfFlat(): Promise<void> {
    const { qmp, vm, clock } = this.#deps;
    if (!existsSync(vmDisk(vm.dir).dir)) await markFlatDiskVm(qmp, vm.dir, clock);
  }

  /** Returns the path by which QEMU can open the file. */
  async #giveAccess({ kind, path }: DiskFile): Promise<DiskFile> {
    const { dir } = this.#deps.vm;
    if (isFlatDiskVm(dir)) return { kind, path: await linkIntoScratch(dir, path) };
    return { kind, path: toQemuPath(dir, path) };
  }

  async #listWrittenNodes(): Promise<string[]> {
    return (await this.#listDevices()).flatMap(({ inserted }) => inserted?.["node-name"] ?? []);
  }
}

function findRootfsNode(nodes: readonly BlockNode[]): string {
  if (nodes.some((node) => node["node-name"] === ROOTFS_NODE)) return ROOTFS_NODE;
  return findUnnamedRootfsNode(nodes) ?? ROOTFS_NODE;
}
