/**
 * Resumes sandboxes. A new VM loads the state in a folder beside the sandbox's, the two folders are
 * swapped, and the guest continues. Until then a failure leaves the sandbox paused.
 */
import { link, mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { noneIfMissing, type DriverSandbox, type GuestSpec } from "../../../domain/index.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import { roundTiming, snapshotIds } from "../folders/snapshot-folders.ts";
import { checkSandboxDisk } from "../folders/stopped-disk.ts";
import {
  isCommandLog,
  PAUSED,
  swapFolders,
  toSnapshotRecord,
  writeVmRecord,
  flushVmFolder,
  MOVED_MEMORY,
  SHARED_MEMORY,
  type SwapFolders,
  type VmRecord,
  markOwnOrigin,
} from "../folders/vm-folder.ts";
import type { Continuation, Initialization } from "../guests/initialization.ts";
import type { PreparedVm, RestoreConfig } from "../hypervisor.ts";
import { assertPausedState } from "../folders/snapshot-record.ts";
import { fillFolder, initializeFrom } from "../starts/restore.ts";
import type { Supervisor, Swap } from "../supervision/supervisor.ts";
import { growOrWarn } from "./live-volumes.ts";
import type { Replacement } from "./rollback.ts";

export interface Resume extends Swap {
  readonly record: VmRecord;
  readonly guest: GuestSpec;
  readonly signal: AbortSignal;
  /** Present for a sleeping sandbox. Its guest keeps the names and files that it has changed. */
  readonly wake?: { readonly freePorts: () => void } | undefined;
  /** Commits a move. Awaited when only the swap of the folders and the guest's run are left. */
  readonly beforeRun?: (() => Promise<void>) | undefined;
}

/**
 * Resumes a sandbox that has saved memory. The caller holds its lock.
 * @throws AppError restore_failed, or the signal's reason; the sandbox is still paused then
 */
export function resumeSandbox(
  vms: Supervisor,
  resume: Omit<Resume, keyof Swap>,
): Promise<DriverSandbox> {
  const { record, signal } = resume;
  const { sandboxId } = record.sandbox;
  return vms.withSwap(sandboxId, async (swap) => {
    const parked = vms.agents.unpark(sandboxId);
    const state = {
      dir: join(swap.dirs.own, PAUSED),
      failure: "could not be resumed, and is still paused",
      parked,
      keepsNames: true,
      keepsPeers: true,
      async prepare(dir: string) {
        const { layeredDisks, format } = vms.deps.hypervisor;
        // This check comes first, because it starts the repair of a damaged layer.
        await checkSandboxDisk(layeredDisks, swap.dirs.own, record);
        await assertPausedState(format, swap.dirs.own);
        await link(join(swap.dirs.own, SHARED_MEMORY), join(dir, SHARED_MEMORY)).catch(
          noneIfMissing,
        );
        if (resume.beforeRun !== undefined) await writeFile(join(dir, MOVED_MEMORY), "");
      },
    };
    const resumed = await resumeFrom({ ...resume, ...swap }, state).catch((error: unknown) => {
      parked?.close();
      throw error;
    });
    vms.register(sandboxId, resumed);
    await vms.removeReplaced(sandboxId, swap.dirs);
    vms.noteDiskChange(resumed.sandbox);
    await growOrWarn(vms.live({ record, vm: resumed.vm, agent: undefined, signal }));
    return resumed.sandbox;
  });
}

interface SavedState extends Continuation {
  /** Folder of a snapshot that the record's `origin` describes. */
  readonly dir: string;
  /** Completes "sandbox ID …" in the message of a failure. */
  readonly failure: string;
  /** Called before the new VM starts, with its folder, which has the sandbox's log by then. */
  readonly prepare: (dir: string) => Promise<void>;
  /** Called before the swap, with the guest suspended. May let the guest run. */
  readonly complete?:
    | ((vm: PreparedVm, record: VmRecord, agent: Initialization["agent"]) => Promise<void>)
    | undefined;
}

/** Gives a sandbox without a process a new VM with the state. Its old folder stays in `gone`. */
export async function resumeFrom(resume: Resume, state: SavedState): Promise<Replacement> {
  const { deps, record, guest, dirs, signal } = resume;
  const { sandboxId } = record.sandbox;
  const began = deps.clock.monotonic();
  const config: RestoreConfig = {
    snapshot: {
      ...snapshotIds(record.sandbox),
      driver: deps.hypervisor.format.driver,
      dir: state.dir,
      versions: record.origin.versions,
      bytes: 0,
      timings: {},
    },
    record: toSnapshotRecord(record.origin),
    isOwnState: true,
    network: guest,
    resources: guest,
    guestPorts: [],
    volumes: volumesFrom(dirs.own, record.sandbox.volumes),
  };
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  let vm: PreparedVm | undefined;
  try {
    await mkdir(dirs.next, { mode: 0o700 });
    await linkCommandLog(dirs);
    await markOwnOrigin(dirs.next);
    await state.prepare(dirs.next);
    signal.throwIfAborted();
    vm = await deps.launcher.prepare(config, dirs.next);
    const initialization = initializeFrom(deps, vm, config.snapshot, { sandboxId, guest }, state);
    await vm.load();
    signal.throwIfAborted();
    resume.wake?.freePorts();
    const ports = await vm.claimPorts(guest.exposedPorts, record.sandbox.ports);
    const { id } = vm.process;
    const origin = await fillFolder(deps, config, dirs.next);
    const sandbox = { ...record.sandbox, pid: id.pid, subnet: vm.subnet, ports, timings: {} };
    const next = { process: id, sandbox, origin };
    await writeVmRecord(dirs.next, next);
    await state.complete?.(vm, next, initialization.agent);
    // The earlier folder goes next, and after a power cut the disk is of no use without the record.
    await Promise.all([flushVmFolder(dirs.next), resume.beforeRun?.()]);
    await swapAndResume(resume, vm, sandbox);
    vm.dir = dirs.own;
    const running_ms = roundTiming(deps.clock.monotonic() - began);
    return { vm, sandbox: { ...sandbox, timings: { running_ms } }, ...initialization };
  } catch (cause) {
    await vm?.kill();
    const what = `sandbox ${sandboxId} ${state.failure}`;
    const error = await deps.hypervisor.explain("restore_failed", dirs.next, what, cause);
    await rm(dirs.next, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    throw error;
  }
}

/** Makes the new VM's folder the sandbox's, and resumes the guest. Swaps back if that fails. */
async function swapAndResume(
  { dirs, onSwitch }: Resume,
  vm: PreparedVm,
  sandbox: DriverSandbox,
): Promise<void> {
  const switched = onSwitch(sandbox);
  try {
    await swapFolders(dirs);
    try {
      await vm.resume();
    } catch (error) {
      await rename(dirs.own, dirs.next);
      await rename(dirs.gone, dirs.own);
      throw error;
    }
  } finally {
    switched();
  }
}

async function linkCommandLog({ own, next }: SwapFolders): Promise<void> {
  for (const name of await readdir(own)) {
    if (isCommandLog(name)) await link(join(own, name), join(next, name));
  }
}
