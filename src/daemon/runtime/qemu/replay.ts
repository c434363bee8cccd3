/**
 * Replays the journal of a running guest's filesystem. A separate guest with the same kernel does
 * this and nothing else, so that the host never parses a disk that a sandbox's programs may have
 * manipulated.
 */
import { mkdir, open, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { FILE_TYPE, makeCpio } from "../guest/cpio.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import { GUEST_MODULES } from "../guest/guest-init.ts";
import { applyOverlay } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import type { VmCgroups } from "../vm/cgroups/cgroups.ts";
import type { VmProcess } from "../vm/hypervisor.ts";
import { toResources } from "./access.ts";
import { VM_FILES } from "./command.ts";
import { readConsole } from "../vm/guests/console.ts";
import { killMachine, startMachine } from "./machine.ts";
import type { Chosen } from "./trial.ts";

export interface ReplayDeps {
  readonly program: string;
  readonly chosen: Chosen;
  readonly assets: GuestAssets;
  readonly clock: Clock;
  readonly cgroups: VmCgroups;
  /** Called when the process starts, so that it is not mistaken for a leftover. */
  readonly onProcess: (process: VmProcess) => void;
}

const REPLAY_MS = 120_000;
const POLL_MS = 10;
const PLAYED_MARK = "templatecenter: the journal is played back";
const INITRD = "initrd";
/** The minimum for a kernel to unpack itself. */
const MACHINE = { memoryMib: 128, cpus: 1, cpu: "max", volumeDrives: [] };

const SCRIPT = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
for module in ${GUEST_MODULES.join(" ")}; do
  [ ! -f /modules/$module.ko ] || insmod /modules/$module.ko
done
n=0
until [ -e /dev/vda ] || [ $n -ge 500 ]; do n=$((n + 1)); usleep 10000; done
mount -t ext4 -o rw,noatime /dev/vda /image && umount /image && echo "${PLAYED_MARK}"
poweroff -f
`;

/** Superblock flag: the journal has data that is not in its place yet. */
const NEEDS_RECOVERY = 0x4;
const CLEAN = 1;

/** Whether the journal is empty, no file is half removed, and the kernel recorded no error. */
export async function isClean(path: string): Promise<boolean> {
  const file = await open(path, "r");
  try {
    const block = Buffer.alloc(1_024);
    await file.read(block, 0, block.length, 1_024);
    if (block.readUInt16LE(56) !== 0xef53) return false;
    const isPlayed = (block.readUInt32LE(96) & NEEDS_RECOVERY) === 0;
    return isPlayed && block.readUInt16LE(58) === CLEAN && block.readUInt32LE(232) === 0;
  } finally {
    await file.close();
  }
}

/**
 * Replays the journal of the filesystem in `rootfsPath` without changing that file.
 * @param dir folder to create for the guest; the caller removes it
 * @returns an overlay in `dir` over `rootfsPath` that contains the changes
 * @throws Error when the kernel does not mount the filesystem or takes too long; the signal's
 *   reason
 */
export async function replayJournal(
  deps: ReplayDeps,
  input: { readonly rootfsPath: string; readonly diskBytes: number; readonly dir: string },
  signal: AbortSignal,
): Promise<string> {
  const { program, chosen, assets, clock } = deps;
  const { rootfsPath, diskBytes, dir } = input;
  await mkdir(dir, { mode: 0o750 });
  const below = { path: rootfsPath, format: "raw" } as const;
  const overlay = join(dir, VM_FILES.disk);
  await writeOverlay(overlay, diskBytes, below);
  const init = { path: "init", mode: FILE_TYPE.file | 0o755, content: Buffer.from(SCRIPT) };
  // If the archives contain a file twice, the later one counts.
  const initrd = Buffer.concat([await readFile(assets.initramfs), makeCpio([init])]);
  await writeFile(join(dir, INITRD), initrd, { mode: 0o640 });
  const started = await startMachine(
    program,
    {
      name: "replay",
      accelerator: chosen.accelerator,
      machine: MACHINE,
      cgroup: deps.cgroups.reserve(toResources(chosen.accelerator, MACHINE, { cpuMillis: 1_000 })),
      isolated: true,
      rules: undefined,
      memory: { path: VM_FILES.memory, share: true },
      diskPath: VM_FILES.disk,
      below: [below],
      guestPorts: [],
      start: { boot: { kernel: assets.kernel, initrd: INITRD, tscKhz: chosen.tscKhz } },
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
    const until = clock.monotonic() + REPLAY_MS;
    // Only when the process has ended is everything in the overlay. Its last output may arrive
    // after that.
    while (started.process.alive() && clock.monotonic() < until) {
      await clock.sleep(POLL_MS, { signal });
    }
    await clock.sleep(isPlayed ? 0 : 20);
    if (isPlayed && !started.process.alive()) return overlay;
    throw new Error(`the filesystem could not be mounted: ${console.tail().slice(-3).join("; ")}`);
  } finally {
    await killMachine(started, clock);
    await rm(join(dir, VM_FILES.memory), { force: true });
  }
}

/** Replays the journal of the filesystem in `path` in place, unless that is clean. */
export async function repairImage(
  path: string,
  deps: () => Promise<ReplayDeps>,
  signal: AbortSignal,
): Promise<void> {
  if (await isClean(path)) return;
  const dir = `${path}.replay`;
  await rm(dir, { recursive: true, force: true });
  try {
    const diskBytes = (await stat(path)).size;
    const input = { rootfsPath: path, diskBytes, dir };
    await applyOverlay(await replayJournal(await deps(), input, signal), path, diskBytes, {});
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
}
