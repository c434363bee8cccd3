/**
 * Changes the files behind the drives of a running VM. A disk's index lists a new overlay before
 * QEMU uses it, so no write is lost in a crash. Only QEMU knows which overlay the guest writes to.
 */
import { join } from "node:path";
import { DamagedFile } from "../../../domain/index.ts";
import { DISK_INDEX, isLayer, isOverlay, readDisk } from "../../disk/disk-folder.ts";
import { flush } from "../../vm/folders/snapshot-folders.ts";
import type { VmDrives, WrittenDisk } from "../../vm/hypervisor.ts";
import {
  ROOTFS_NODE,
  ROOT_DRIVE,
  fileNode,
  overlayNode,
  toDriveNode,
  toWritableNode,
} from "./block-nodes.ts";
import {
  findDriveAccess,
  type BlockNode,
  type DriveAccess,
  type DriveDeps,
} from "./drive-access.ts";
import { driveName } from "./volume-drives.ts";

/** These commands wait for the guest's requests and for a flush, which a slow disk may delay. */
const FLUSHING = { timeoutMs: 300_000 };

const toName = ({ slot }: WrittenDisk): string =>
  slot === undefined ? ROOT_DRIVE : driveName(slot);

export class LiveDrives implements VmDrives {
  readonly #deps: DriveDeps;

  constructor(deps: DriveDeps) {
    this.#deps = deps;
  }

  async prepareSwitch(written: readonly WrittenDisk[]): Promise<() => Promise<unknown>> {
    const { qmp, disks } = this.#deps;
    const access = findDriveAccess(this.#deps);
    const actions: object[] = [];
    await access.prepareChange?.();
    for (const disk of written) {
      const { node, file, syncs } = await this.#findActive(disk, access);
      await access.prepareOverlay?.(disk, file);
      // QEMU would flush the earlier overlay while the guest is suspended.
      if (syncs) await flush(file.path);
      const { files } = await disks.update(disk, (now) => disks.withOverlay(now));
      const path = await access.giveAccess((files[0] ?? file).path);
      const overlay = overlayNode(toName(disk), { path });
      await qmp.execute("blockdev-add", { ...toWritableNode(overlay, path, syncs), backing: null });
      actions.push({ type: "blockdev-snapshot", data: { node, overlay } });
    }
    return () => qmp.execute("transaction", { actions }, FLUSHING);
  }

  async settle(disk: WrittenDisk): Promise<void> {
    const { qmp, disks } = this.#deps;
    const access = findDriveAccess(this.#deps);
    const { node, file, syncs } = await this.#findActive(disk, access);
    const before = await this.#listNodes();
    await disks.read(disk, async ({ files: [, ...below], sizeBytes }) => {
      if (!isOverlay(file) || !access.mayOpen(below)) return;
      // QEMU opens the overlay by its name again, and would continue with a damaged replacement.
      await disks.checkFile(file, sizeBytes);
      const bottom = disk.slot === undefined ? findRootfsNode(before, access) : null;
      const head = `${toName(disk)}-${disks.newId()}`;
      if (below.length > 0) {
        const files = await Promise.all(
          below.map(async ({ kind, path }) => ({ kind, path: await access.giveAccess(path) })),
        );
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
      name.replace(/-\w+$/, "") === toName(disk) || access.isLeftoverNode?.(name) === true;
    await this.#closeUnused(
      before.map((node) => node["node-name"]).filter((name) => isOwn(name) && name !== node),
    );
    await access.endAccess?.(() => this.#listWrittenNodes());
  }

  async resize(disk: WrittenDisk, size: number): Promise<void> {
    const { node } = await this.#findActive(disk, findDriveAccess(this.#deps));
    await this.#deps.qmp.execute("block_resize", { "node-name": node, size });
  }

  /** Drops the overlays of an interrupted switch, so that the guest writes to the topmost file. */
  async #findActive(disk: WrittenDisk, access: DriveAccess) {
    const { disks } = this.#deps;
    const devices = await this.#listDevices();
    for (const [position, file] of readDisk(disk).files.entries()) {
      if (isLayer(file)) break;
      const node = access.findNodeName?.(toName(disk), file) ?? overlayNode(toName(disk), file);
      const { inserted } = devices.find((device) => device.inserted?.["node-name"] === node) ?? {};
      if (inserted === undefined) continue;
      if (position > 0) {
        await access.prepareChange?.();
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

  async #listWrittenNodes(): Promise<string[]> {
    return (await this.#listDevices()).flatMap(({ inserted }) => inserted?.["node-name"] ?? []);
  }
}

function findRootfsNode(nodes: readonly BlockNode[], access: DriveAccess): string {
  if (nodes.some((node) => node["node-name"] === ROOTFS_NODE)) return ROOTFS_NODE;
  return access.findRootfsNode?.(nodes) ?? ROOTFS_NODE;
}
