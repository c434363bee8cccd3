/**
 * Seals and merges the layers of sandboxes and volumes in the background. A merge is written without
 * the sandbox's lock, and takes it only to put the result in place.
 */
import { rm } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { AppError, type DriverLayers } from "../../../../domain/index.ts";
import { isOverlay, measureFiles, readDisk, type DiskLocation } from "../../disk/disk-folder.ts";
import {
  commitMerge,
  hidesMuch,
  prepareMerge,
  type PreparedMerge,
} from "../../disk/layer-merges.ts";
import { scratchImage, volumeDisk } from "../../disk/volume-images.ts";
import { exists, unavailable } from "../folders/sandbox-folders.ts";
import { findSandboxDisk, findVmProcesses, vmDisk } from "../folders/vm-folder.ts";
import { listWrittenVolumes } from "../guests/volumes.ts";
import type { WrittenDisk } from "../hypervisor.ts";
import { Supervisor, type LiveSandbox } from "../supervision/supervisor.ts";
import { sealWritten } from "./live-volumes.ts";

type Options = Parameters<DriverLayers["compact"]>[1];
type DiskWork = (disk: WrittenDisk, live?: LiveSandbox) => Promise<void>;

interface Target {
  /** Undefined when the disk is gone. */
  find(): Promise<DiskLocation | undefined>;
  /** Returns a new path on the disk's file system. */
  scratch(): string;
  /** Runs work that changes the disk. The work gets the VM that writes to it, if there is one. */
  change(work: DiskWork): Promise<void>;
}

const isLeftAlone = (vms: Supervisor, id: string): boolean =>
  vms.work.isUsed(vms.running.folder(id)) ||
  [...vms.stopping].some(({ sandboxId }) => sandboxId === id);

const busyError = (id: string): AppError => unavailable(id, "it is being started or deleted");

function toSandboxTarget(vms: Supervisor, id: string, signal: AbortSignal): Target {
  const { hypervisor, sandboxesDir, random } = vms.deps;
  const dir = vms.running.folder(id);
  return {
    // With the lock, because a resume or a rollback replaces the sandbox's folder.
    find: () =>
      vms.running.withFolderLock(id, signal, async () =>
        (await exists(dir)) ? findSandboxDisk(dir) : undefined,
      ),
    scratch: () => join(sandboxesDir, `.merge-${random.uuid()}`),
    change: (work) =>
      vms.running.withFolderLock(id, signal, async (either) => {
        if (isLeftAlone(vms, id)) throw busyError(id);
        if ((await findVmProcesses(hypervisor, dir)).length === 0)
          return work(await findSandboxDisk(dir));
        return vms.running.withControl(id, either, (control) =>
          work(vmDisk(dir), vms.live(control)),
        );
      }),
  };
}

function toVolumeTarget(vms: Supervisor, path: string, signal: AbortSignal): Target {
  const { layeredDisks: disks } = vms.deps.hypervisor;
  const { running } = vms;
  const location = volumeDisk(path);
  return {
    find: async () => location,
    scratch: () => scratchImage(disks, path),
    async change(work) {
      const pid = await disks.findWriter(location);
      if (pid === undefined) return work(location);
      const id = running.known().find((one) => running.get(one)?.pid === pid);
      if (id === undefined) throw new AppError("volume_busy", "a sandbox is starting with it");
      return toSandboxTarget(vms, id, signal).change(async (_, live) => {
        const volumes =
          live === undefined ? [] : listWrittenVolumes(live.vm.dir, live.record.sandbox);
        const volume = volumes.find((one) => one.path === path);
        if (volume === undefined) throw busyError(id);
        await work(volume, live);
      });
    },
  };
}

export class DiskCompactor {
  readonly #vms: Supervisor;
  /** By key, for disks that guests write to: the files that their VMs are known to have opened. */
  readonly #settled = new Map<string, string>();

  constructor(vms: Supervisor) {
    this.#vms = vms;
  }

  /** Implements `DriverLayers.compact`. */
  async compact(key: string, options: Options): Promise<boolean> {
    const signal = this.#vms.until(options.signal);
    const target = (isAbsolute(key) ? toVolumeTarget : toSandboxTarget)(this.#vms, key, signal);
    const find = async () => {
      const location = await target.find();
      return location !== undefined && (await exists(location.dir)) ? location : undefined;
    };
    let isWritten = false;
    let location = await find();
    try {
      while (location !== undefined) {
        isWritten = await this.#seal(key, target, location, { ...options, signal });
        if (!(await this.#merge(target, location, { ...options, signal }))) break;
      }
    } catch (error) {
      // Whatever has moved or removed the disk reports that change, too.
      if ((await find())?.dir === location?.dir) throw error;
      location = undefined;
    } finally {
      if (!isWritten || location === undefined) this.#settled.delete(key);
    }
    return isWritten;
  }

  /** @returns whether a guest writes to the disk */
  async #seal(
    key: string,
    target: Target,
    location: DiskLocation,
    { withSpace, signal }: Options,
  ): Promise<boolean> {
    const { layeredDisks: disks } = this.#vms.deps.hypervisor;
    // Without an overlay, a VM of an earlier release may be writing to a flat file.
    if (!readDisk(location).files.some(isOverlay)) {
      // Removes what a crash has left.
      await target.change(async (disk) => void (await disks.update(disk, () => undefined)));
      return false;
    }
    let isWritten = false;
    await target.change(async (disk, live) => {
      isWritten = live !== undefined;
      const settle = async () => {
        const describe = () =>
          readDisk(disk)
            .files.map(({ name }) => name)
            .join();
        if (live === undefined || this.#settled.get(key) === describe()) return;
        await live.vm.drives.settle(disk);
        await disks.update(disk, () => undefined);
        this.#settled.set(key, describe());
      };
      await settle();
      const options = { isWritten, signal: live?.signal ?? signal, keepsFlatFiles: true };
      await disks.seal(disk, options);
      if (live !== undefined && (await hidesMuch(disks, disk)))
        await sealWritten(live, disk, options);
      await settle();
      // The raw file of a volume keeps its space, whatever the layers above it replace.
      const bytes = measureFiles(readDisk(disk).files.filter(({ kind }) => kind === "raw"));
      if (live === undefined && bytes > 0)
        await withSpace(bytes, () => disks.seal(disk, { signal }));
    });
    return isWritten;
  }

  /** The VM gets the result with the next `#seal`. @returns whether there was a merge to make */
  #merge(target: Target, location: DiskLocation, options: Options): Promise<boolean> {
    const { layeredDisks: disks } = this.#vms.deps.hypervisor;
    const scratchDir = target.scratch();
    return this.#vms.work.during([scratchDir], async () => {
      let merge: PreparedMerge | undefined;
      try {
        const made = (merge = await prepareMerge(disks, location, { ...options, scratchDir }));
        if (made !== undefined) await target.change((disk) => commitMerge(disks, disk, made));
        return made !== undefined;
      } finally {
        await rm(scratchDir, { recursive: true, force: true });
        if (merge !== undefined) disks.deps.content.noteRelease();
      }
    });
  }
}
