/**
 * Seals, trims and merges the layers of sandboxes and volumes in the background. A merge is written
 * without the sandbox's lock, and takes it only to put the result in place.
 */
import { statSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { dirname, isAbsolute, join } from "node:path";
import {
  AppError,
  noneIfMissing,
  type DriverLayers,
  type FreeingEffort,
} from "../../../domain/index.ts";
import { keepsWholeExtents } from "../../../system/file-systems.ts";
import { isAlive } from "../../../system/processes/process-id.ts";
import {
  OVERLAYS,
  isLayer,
  isOverlay,
  measureFiles,
  readDisk,
  type DiskLocation,
} from "../../disk/disk-folder.ts";
import {
  commitMerge,
  hasDiscardedMuch,
  listLargeLayers,
  listTrims,
  prepareMerge,
} from "../../disk/layer-merges.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import type { MergePlan } from "../../disk/merge-plan.ts";
import { MergeSpace, ignoreRefusal } from "../../disk/merge-space.ts";
import { trimLayer } from "../../disk/trim-layer.ts";
import { scratchImage } from "../../disk/scratch-images.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { unavailable } from "../folders/sandbox-folders.ts";
import { removeEndedMemory } from "../folders/stopped-disk.ts";
import { findSandboxDisk, findVmProcesses, readVmRecord, vmDisk } from "../folders/vm-folder.ts";
import { listWrittenVolumes } from "../guests/volumes.ts";
import type { WrittenDisk } from "../hypervisor.ts";
import { Supervisor, type LiveSandbox } from "../supervision/supervisor.ts";
import { sealWritten } from "./live-volumes.ts";

type Options = Parameters<DriverLayers["compact"]>[1];
type DiskWork = (disk: WrittenDisk, signal: AbortSignal, live?: LiveSandbox) => Promise<void>;

interface Target {
  /** Undefined while the disk is being deleted. */
  find(): Promise<DiskLocation | undefined>;
  /** Returns a new path on the disk's file system. */
  scratch(): string;
  /** Runs work that changes the disk. The work gets the VM that writes to it, if there is one. */
  change(work: DiskWork): Promise<void>;
}

const isBeingDeleted = (vms: Supervisor, id: string): boolean =>
  [...vms.removing].some(({ sandboxId }) => sandboxId === id);

const isLeftAlone = (vms: Supervisor, id: string): boolean =>
  vms.work.isUsed(vms.running.folder(id)) || isBeingDeleted(vms, id);

const busyError = (id: string): AppError => unavailable(id, "it is being started or deleted");

function toSandboxTarget(vms: Supervisor, id: string, signal: AbortSignal): Target {
  const { hypervisor, sandboxesDir, random } = vms.deps;
  const dir = vms.running.folder(id);
  return {
    // With the lock, because a resume or a rollback replaces the sandbox's folder.
    async find() {
      const location = await vms.running.withFolderLock(id, signal, () => findSandboxDisk(dir));
      return isBeingDeleted(vms, id) ? undefined : location;
    },
    scratch: () => join(sandboxesDir, `.merge-${random.uuid()}`),
    change: (work) =>
      vms.running.withFolderLock(id, signal, async (either) => {
        if (isLeftAlone(vms, id)) throw busyError(id);
        if ((await findVmProcesses(hypervisor, dir)).length === 0) {
          if (await removeEndedMemory(dir)) hypervisor.layeredDisks.deps.content.noteRelease();
          return work(await findSandboxDisk(dir), either);
        }
        return vms.running.withControl(id, either, (control) =>
          work(vmDisk(dir), either, vms.live(control)),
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
      if (pid === undefined) return work(location, signal);
      const id = running.known().find((id) => running.get(id)?.pid === pid);
      if (id === undefined) throw new AppError("volume_busy", "a sandbox is starting with it");
      return toSandboxTarget(vms, id, signal).change(async (_, either, live) => {
        const volumes =
          live === undefined ? [] : listWrittenVolumes(live.vm.dir, live.record.sandbox);
        const volume = volumes.find((volume) => volume.path === path);
        if (volume === undefined) throw busyError(id);
        await work(volume, either, live);
      });
    },
  };
}

const describeMerge = ({ start, end, freesSpace }: MergePlan): string =>
  freesSpace ? "the copy of a layer without its deleted data" : `a merge of ${end - start} layers`;

/** One call of `DriverLayers.compact`. */
class Compaction {
  readonly #vms: Supervisor;
  readonly #disks: LayeredDisks;
  readonly #target: Target;
  readonly #options: Options;
  readonly #effort: FreeingEffort;
  readonly #space: MergeSpace;
  /** The names of the layers that need no further trim, or allow none. */
  readonly #trimmed = new Set<string>();
  #isWritten = false;

  constructor(vms: Supervisor, key: string, options: Options) {
    const signal = vms.until(options.signal);
    this.#vms = vms;
    this.#disks = vms.deps.hypervisor.layeredDisks;
    this.#target = (isAbsolute(key) ? toVolumeTarget : toSandboxTarget)(vms, key, signal);
    this.#options = { ...options, signal };
    this.#effort = options.effort ?? "usual";
    this.#space = new MergeSpace(options.withSpace);
  }

  async run(): Promise<boolean> {
    const mayDiscard = await this.#compact();
    this.#space.assertNoneWaits();
    return mayDiscard;
  }

  async #compact(): Promise<boolean> {
    const effort = this.#effort;
    let { sealsDiscards = false } = this.#options;
    for (let found; (found = await this.#find()) !== undefined;) {
      const { location, inode } = found;
      try {
        if (await this.#isUnsaved(location)) return false;
        await this.#seal();
        const mayDiscard =
          this.#isWritten && listLargeLayers(readDisk(location), effort).length > 0;
        // Comes before the merges, which would copy the discarded data.
        if (
          mayDiscard &&
          sealsDiscards &&
          (await hasDiscardedMuch(this.#disks, location, effort))
        ) {
          await this.#target.change(
            async (disk, _, live) => live && sealWritten(live, disk, { keepsFlatFiles: true }),
          );
        }
        sealsDiscards = false;
        await this.#trim(location);
        if (!(await this.#merge(location))) return mayDiscard;
      } catch (error) {
        // A pause, resume or deletion may have taken the folder away.
        if ((await this.#find())?.inode === inode) throw error;
      }
    }
    return false;
  }

  /** A flat disk stays as it is until it is used. */
  async #find() {
    const location = await this.#target.find();
    if (location === undefined) return undefined;
    const folder = statSync(location.dir, { throwIfNoEntry: false });
    return folder && { location, inode: `${location.dir} ${folder.ino}` };
  }

  /** Most running sandboxes were never saved, and their VMs need not be asked. */
  async #isUnsaved(location: DiskLocation): Promise<boolean> {
    const disk = readDisk(location);
    if (disk.files.slice(1).some((file) => !file.isInherited || isOverlay(file))) return false;
    // A fork is left alone with the layers of an original that was deleted.
    const { content } = this.#disks.deps;
    const large = listLargeLayers(disk, this.#effort);
    if (large.some(({ path }) => content.countUses(statSync(path)) === 1)) return false;
    // A save that failed may have left a second overlay.
    const overlays = (await readdir(join(location.dir, OVERLAYS)).catch(noneIfMissing)) ?? [];
    if (overlays.length > 1) return false;

    const record = await readVmRecord(dirname(location.dir));
    return record !== undefined && isAlive(record.process);
  }

  /** Also gives a VM the result of the last merge, and removes what a crash has left. */
  #seal(): Promise<void> {
    const disks = this.#disks;
    return this.#target.change(async (disk, signal, live) => {
      const isWritten = (this.#isWritten = live !== undefined);
      await live?.vm.drives.settle(disk);
      const { files } = await disks.update(disk, () => undefined);
      if (files.slice(Number(isWritten)).some(isOverlay)) {
        await disks.seal(disk, { isWritten, signal, keepsFlatFiles: true });
        await live?.vm.drives.settle(disk);
      }
      // The raw file of a volume keeps its space, whatever the layers above it replace. While it is
      // the topmost file, a VM may be writing to it.
      const bytes = measureFiles(files.slice(1).filter(({ kind }) => kind === "raw"));
      if (isWritten || bytes === 0 || bytes > this.#space.maxBytes) return;
      const what = "the conversion of a volume's image into a layer";
      await this.#space.run(what, bytes, () => disks.seal(disk, { signal })).catch(ignoreRefusal);
    });
  }

  async #trim(location: DiskLocation): Promise<void> {
    for (const layers of await listTrims(this.#disks, location, this.#effort)) {
      const { name = "" } = layers.at(-1) ?? {};
      if (this.#trimmed.has(name)) continue;
      await this.#target.change(async (disk, signal, live) => {
        const measure = () => measureFiles(readDisk(disk).files.filter(isLayer));
        const before = measure();
        this.#trimmed.add((await trimLayer(this.#disks, disk, layers, signal)) ?? name);
        // On btrfs, a trim frees an unknown part, and the copy that follows reports all of it.
        if (!(await keepsWholeExtents(disk.dir)))
          await this.#options.onTrimmed?.(Math.max(0, before - measure()));
        await live?.vm.drives.settle(disk);
      });
    }
  }

  /** @returns whether there was a merge to make, even if it lacks space */
  #merge(location: DiskLocation): Promise<boolean> {
    const [disks, scratchDir] = [this.#disks, this.#target.scratch()];
    return this.#vms.work.during([scratchDir], async () => {
      try {
        const merge = await prepareMerge(disks, location, {
          scratchDir,
          signal: this.#options.signal,
          effort: this.#effort,
          maxBytes: this.#space.maxBytes,
          withSpace: (plan, work) => this.#space.run(describeMerge(plan), plan.bytes, work),
        });
        if (merge === undefined) return false;
        await this.#target.change((disk) => commitMerge(disks, disk, merge));
        if (merge.freedBytes > 0) await this.#options.onTrimmed?.(merge.freedBytes);
        return true;
      } catch (error) {
        ignoreRefusal(error);
        return true;
      } finally {
        await rm(scratchDir, { recursive: true, force: true });
        disks.deps.content.noteRelease();
      }
    });
  }
}

export const compactDisk = (vms: Supervisor, key: string, options: Options): Promise<boolean> =>
  new Compaction(vms, key, options).run();
