/** Starts an image on a base snapshot, and saves the ready guest as a layer over that base. */
import {
  MIN_GUEST_MEMORY_MIB,
  type DriverSnapshot,
  type GuestSize,
  type WithSpace,
  AppError,
  getArchitecture,
  isAppError,
  needsOwnBoot,
  runWithSpace,
  toGuestSize,
  withTimeLimit,
} from "../../../domain/index.ts";
import { enterImage, setGuestSize } from "../../agent/guest-machine.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import { removeBackingFiles, vmDisk } from "../folders/vm-folder.ts";
import { toGuestLimit } from "../guest-limit.ts";
import { findKernelNote } from "../guests/kernel-note.ts";
import { countBlocks, withOnlineSize } from "../guests/machine-size.ts";
import type { LaunchedGuest, TemplateStart } from "../snapshots/ready-guest.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";
import { saveReadyGuest, type Launch } from "../snapshots/template-save.ts";
import type { BaseSnapshots } from "./base-snapshots.ts";
import { withBootSpace } from "./boot-space.ts";
import { fillFolder } from "./restore.ts";
import { findSizeClass, fitKernel, reachesMemory } from "./size-classes.ts";

/** Under emulation on a busy host, 64 GiB take many seconds to come online. */
const PREPARE_MS = 120_000;

export interface SavedStart extends Omit<TemplateStart, "isBase"> {
  readonly withSpace: WithSpace | undefined;
  /** The guest has none of the image's programs. Default: those that its settings imply. */
  readonly isIdle?: boolean;
  /** The memory's space is that of a template. */
  readonly isOfTemplate?: boolean;
}

/**
 * Boots a kernel only where the host or the guest's size allows no base.
 * @throws AppError as `saveReadyGuest`, `BaseSnapshots.with` and `WithSpace`
 */
export async function startAndSave(
  bases: BaseSnapshots,
  start: SavedStart,
): Promise<DriverSnapshot> {
  const { guest, disk, withSpace, isIdle = !needsOwnBoot(guest) } = start;
  const launch: Launch = (started, place) => restoreBase(bases, { ...start, ...started }, place);
  try {
    return await withBootSpace(withSpace, { disk }, () => saveReadyGuest(start, launch));
  } catch (error) {
    // This error comes before the command starts, so no command runs twice.
    if (!isAppError(error, "size_unavailable")) throw error;
    start.onStep(`the image is booted, because it can start on no base snapshot: ${error.message}`);
  }
  const boots = { memoryMib: guest.memoryMib, isIdle };
  return withBootSpace(withSpace, { boots, disk }, () => bootTemplate(start));
}

/** @throws AppError size_unavailable */
function chooseClass({ assets, volumeCount }: SavedStart, size: GuestSize, limit: GuestSize) {
  const sizeClass = findSizeClass(size, limit, volumeCount);
  if (sizeClass !== undefined && reachesMemory(fitKernel(sizeClass, assets), size.memoryMib))
    return sizeClass;
  throw new AppError("size_unavailable", "no base snapshot has its size");
}

async function restoreBase(
  bases: BaseSnapshots,
  start: SavedStart,
  { dir, diskBytes, guestPorts, volumes }: Parameters<Launch>[1],
): Promise<LaunchedGuest> {
  const { guest, rootfsPath, hypervisor, clock, signal, onStep, withSpace } = start;
  const size = toGuestSize({
    ...guest,
    memoryMib: Math.max(guest.memoryMib, MIN_GUEST_MEMORY_MIB),
  });
  const sizeLimit = {
    cpus: Math.max(size.cpus, start.maxSize?.cpus ?? 0),
    memoryMib: Math.max(size.memoryMib, start.maxSize?.memoryMib ?? 0),
  };
  const sizeClass = chooseClass(start, size, sizeLimit);
  const wanted = { sizeClass, architecture: getArchitecture(guest), memoryMib: size.memoryMib };
  const { vm, machine, versions } = await bases.with(wanted, start, async (base) => {
    onStep("starting on the base snapshot");
    const machine = { ...withOnlineSize((await readSnapshot(base)).machine, size), sizeLimit };
    const config = {
      snapshot: { ...base, templateId: `boot-${start.templateId}` },
      record: { machine, diskBytes, rootfsPath },
      disk: start.disk,
      isOwnState: true,
      hasConsole: true,
      network: guest,
      // Without hard limits, under which the start could miss its deadlines.
      resources: { cpuMillis: guest.cpuMillis, skipsDiskSync: true },
      guestPorts,
      volumes,
    };
    await fillFolder(start, config, dir);
    return { vm: await start.launcher.prepare(config, dir), machine, versions: base.versions };
  });
  return {
    vm,
    versions,
    machine,
    async prepare(connection, awaitAgent) {
      const enter = async () => {
        await vm.load();
        await vm.resume();
        await awaitAgent();
        const why = await setGuestSize(connection, size.cpus, countBlocks(size.memoryMib));
        if (why !== undefined) throw new AppError("size_unavailable", why);
        await enterImage(connection);
      };
      await withTimeLimit(
        enter(),
        toGuestLimit("mount its image", { clock, signal, ms: PREPARE_MS }),
      );
    },
    parkDrives: async () => machine.volumeDrives,
    async save(hold, connection, signal) {
      const written = volumes.map(({ path }, slot) => ({ ...volumeDisk(path), slot }));
      const save = () =>
        vm.save({
          to: dir,
          disks: [vmDisk(dir), ...written],
          digests: hypervisor.memoryDigests,
          staySuspended: true,
          isOfTemplate: start.isOfTemplate === true,
          beforeSuspend: async () => ({ kernelNote: await findKernelNote(vm, connection) }),
          hold,
          signal,
          onStep: () => undefined,
        });
      const { newBytes } = await hypervisor.measureSave(vm.process.id.pid, dir);
      await (withSpace === undefined ? save() : runWithSpace(withSpace, newBytes, save));
    },
    finish: () => removeBackingFiles(dir),
  };
}
