/**
 * Replays the journal of a running guest's filesystem. A separate guest with the same kernel does
 * this, so that the host never parses a disk that a sandbox's programs may have
 * manipulated. For a commit, that guest also copies the files of volumes into the filesystem.
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Clock, Log } from "../../../domain/index.ts";
import { shellWord } from "../../../domain/index.ts";
import { findProgram } from "../../../system/programs.ts";
import { createDiskFolder, type Disk } from "../../disk/disk-folder.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { readSuperblock } from "../../disk/superblock.ts";
import { scratchImage } from "../../disk/scratch-images.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { FILE_TYPE, makeCpio } from "../../guest/cpio.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { LOAD_MODULES, TIMER_CHECK } from "../../guest/guest-init.ts";
import type { DiskServer } from "../../nbd/disk-server.ts";
import type { WorkerCgroups } from "../../vm/cgroups/cgroups.ts";
import { vmDisk } from "../../vm/folders/vm-folder.ts";
import type { VmProcess } from "../../vm/hypervisor.ts";
import { toResources } from "../process/access.ts";
import { toRootDrive, type Drive } from "./block-nodes.ts";
import { retryBoot, type BootAttempt } from "../../vm/guests/boot-retry.ts";
import { readConsole } from "../../vm/guests/console.ts";
import { killMachine, startMachine } from "../machine.ts";
import { toBootFiles } from "../machines/machine-type.ts";
import { findMachineType } from "../machines/machine-types.ts";
import type { RootfsFile } from "./rootfs-node.ts";
import type { Chosen } from "../host/trial.ts";
import { driveName } from "./volume-drives.ts";

export interface ReplayDeps {
  readonly program: string;
  readonly chosen: Chosen;
  readonly assets: GuestAssets;
  readonly clock: Clock;
  readonly log: Log;
  readonly cgroups: WorkerCgroups;
  readonly layeredDisks: LayeredDisks;
  /** Serves a root file system that is `onDemand`. */
  readonly disks?: Pick<DiskServer, "attach" | "expect"> | undefined;
  /** Called when the process starts, so that it is not mistaken for a leftover. */
  readonly onProcess: (process: VmProcess) => void;
}

const PLAYED_MARK = "templatecenter: the journal is played back";
const INITRD = "initrd";

const COPY_PROGRAM = "mount-volumes";

interface CopiedVolume {
  readonly disk: Disk;
  /** Folders whose content the volume's files replace. */
  readonly paths: readonly string[];
}

/** The program runs inside the filesystem, so that absolute links on a path stay there. */
function toCopyCommand(volumes: readonly CopiedVolume[]): string {
  if (volumes.length === 0) return "true";
  const opens = volumes.map(
    (_volume, slot) =>
      `open-device ${slot} "$(grep -lx ${driveName(slot)} /sys/block/*/serial | cut -d/ -f4)"`,
  );
  // Outer folders come first, because a copy empties its folder.
  const copies = volumes
    .flatMap(({ paths }, slot) => paths.map((path) => ({ path, slot })))
    .sort((a, b) => a.path.length - b.path.length)
    .map(({ path, slot }) => `copy-out ${slot} ${shellWord(path)}`);
  return [
    "mkdir -p /sys /image/dev",
    "mount -t sysfs sys /sys",
    "mount -o bind /dev /image/dev",
    `cp /${COPY_PROGRAM} /dev/`,
    `chroot /image /dev/${COPY_PROGRAM} 0 0 ${[...opens, ...copies].join(" ")}`,
    "umount /image/dev",
  ].join(" && ");
}

const toScript = (volumes: readonly CopiedVolume[]): string => `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
${TIMER_CHECK}
${LOAD_MODULES}
n=0
until [ -e /dev/vda ] || [ $n -ge 500 ]; do n=$((n + 1)); usleep 10000; done
mount -t ext4 -o rw,noatime /dev/vda /image && ${toCopyCommand(volumes)} && umount /image && echo "${PLAYED_MARK}"
poweroff -f
`;

interface ReplayInput {
  readonly disk: Disk;
  readonly rootfs?: RootfsFile;
  readonly dir: string;
  readonly volumes?: readonly CopiedVolume[];
}

/**
 * Replays the journal of the filesystem on a disk without changing the disk's files.
 * @param input.dir folder to create for the guest; the caller removes it
 * @returns a disk in `dir` that has the given files below an overlay with the changes
 * @throws Error when the kernel does not mount the filesystem or takes too long; the signal's
 *   reason
 */
export function replayJournal(
  deps: ReplayDeps,
  input: ReplayInput,
  signal: AbortSignal,
): Promise<Disk> {
  return retryBoot({ ...deps, signal }, async (attempt) => {
    await mkdir(input.dir, { mode: 0o700 });
    try {
      return await bootAndReplay(deps, input, attempt, signal);
    } catch (error) {
      await rm(input.dir, { recursive: true, force: true });
      throw error;
    }
  });
}

async function bootAndReplay(
  deps: ReplayDeps,
  input: ReplayInput,
  attempt: BootAttempt,
  signal: AbortSignal,
): Promise<Disk> {
  const { program, chosen, assets, clock, layeredDisks } = deps;
  const { rootfs, dir, volumes = [] } = input;
  const disk = await createDiskFolder(vmDisk(dir).dir, await layeredDisks.withOverlay(input.disk));
  const drives: Drive[] = [];
  for (const [slot, volume] of volumes.entries()) {
    const own = join(dir, driveName(slot));
    const { files } = await createDiskFolder(own, await layeredDisks.withOverlay(volume.disk));
    drives.push({ dir: own, files });
  }
  const type = findMachineType(assets.record.architecture);
  const mode = FILE_TYPE.file | 0o755;
  const copier = await readFile(findProgram(COPY_PROGRAM, type.architecture));
  const added = [
    { path: "init", mode, content: Buffer.from(toScript(volumes)) },
    { path: COPY_PROGRAM, mode, content: copier },
  ];
  // If the archives contain a file twice, the later one counts.
  const initrd = Buffer.concat([await readFile(assets.initramfs), makeCpio(added)]);
  await writeFile(join(dir, INITRD), initrd, { mode: 0o600 });
  const memoryMib = assets.record.min_memory_mib;
  const machine = { memoryMib, cpus: 1, cpu: "max", volumeDrives: drives.map(() => "") };
  const started = await startMachine(
    program,
    {
      name: "replay",
      macsDir: layeredDisks.deps.macs?.dir,
      type,
      accelerator: chosen.accelerator,
      machine,
      cgroup: await deps.cgroups.reserve(
        toResources(chosen.accelerator, machine, { cpuMillis: 1_000 }),
      ),
      isolated: true,
      rules: undefined,
      disk: toRootDrive(dir, disk),
      rootfs,
      disks: deps.disks,
      volumes: drives,
      guestPorts: [],
      start: {
        boot: {
          kernel: assets.kernel,
          files: toBootFiles(INITRD),
          tscKhz: chosen.tscKhz,
          isVerbose: attempt.isVerbose,
        },
      },
    },
    dir,
    undefined,
    clock,
    signal,
  );
  try {
    deps.onProcess(started.process);
    let isPlayed = false;
    const console = readConsole(started.process.console, (line) => {
      if (line.includes(PLAYED_MARK)) isPlayed = true;
    });
    // Only when the process has ended is everything in the overlay. Its last output may arrive
    // after that.
    await attempt.watch(started.process, started.process.exited);
    await clock.sleep(isPlayed ? 0 : 20);
    if (isPlayed) return disk;
    const what = volumes.length === 0 ? "be mounted" : "take the files of the volumes";
    throw new Error(`the filesystem could not ${what}: ${console.tail().slice(-3).join("; ")}`);
  } finally {
    await killMachine(started, clock);
  }
}

/** Replays the journal of a volume into a new overlay, unless its filesystem is clean. */
export async function repairImage(
  disks: LayeredDisks,
  path: string,
  deps: () => Promise<ReplayDeps>,
  signal: AbortSignal,
): Promise<void> {
  const [volume, dir] = [volumeDisk(path), scratchImage(disks, path)];
  try {
    const played = await disks.read(volume, async (disk) => {
      if ((await readSuperblock(disks.deps, disk))?.isClean === true) return [];
      return (await replayJournal(await deps(), { disk, dir }, signal)).files.slice(0, 1);
    });
    if (played.length === 0) return;
    await disks.update(volume, ({ sizeBytes, files }) => ({
      sizeBytes,
      files: [...played, ...files],
    }));
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
