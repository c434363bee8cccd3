/**
 * Pauses and resumes sandboxes. A pause saves memory, devices and disk while the guest is
 * suspended, after which its process can end. To resume, a new VM loads the state in a folder
 * beside the sandbox's, the two folders are swapped, and the guest continues. Until then a failure
 * leaves the sandbox paused.
 */
import { link, mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { AppError, type DriverSandbox, type GuestSpec } from "../../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { volumesFrom } from "../folders/data-paths.ts";
import type { PreparedVm, RestoreConfig } from "../hypervisor.ts";
import { flushGuest, saveVm, settleDisk, type LiveSandbox } from "../snapshots/live-snapshot.ts";
import { fillFolder, initializeFrom, type RestoreDeps } from "../starts/restore.ts";
import type { Replacement } from "./rollback.ts";
import { flush, roundTiming, snapshotIds, workFolder } from "../folders/snapshot-folders.ts";
import { completeSnapshot } from "../snapshots/snapshot.ts";
import {
  isCommandLog,
  markOwnOrigin,
  PAUSED,
  PAUSED_DISK,
  VM_RECORD,
  swapFolders,
  toSnapshotRecord,
  writeVmRecord,
  type BackingSnapshot,
  type SwapFolders,
  type VmRecord,
} from "../folders/vm-folder.ts";

/**
 * When this resolves, the state is complete and the guest is suspended. After a failure it runs on.
 * @param hold called just before the guest is suspended; its result is called after a failure
 * @param beforeCommit called last, while the guest is suspended; its failure undoes the pause
 * @throws AppError snapshot_failed, or the signal's reason
 */
export async function pauseGuest(
  live: LiveSandbox,
  hold: () => Promise<() => void | Promise<void>>,
  beforeCommit?: () => Promise<void>,
): Promise<void> {
  const { record, vm, signal, log } = live;
  const { sandboxId } = record.sandbox;
  const { origin: backing } = record;
  if (backing === undefined) {
    throw new AppError("snapshot_failed", "the sandbox was started by a version without pauses");
  }
  const dir = join(vm.dir, PAUSED);
  const work = workFolder(dir);
  // Its volumes must have everything that was written, even if it is never resumed.
  const sync = (record.sandbox.volumes ?? []).length > 0;
  let release: (() => void | Promise<void>) | undefined;
  const beforeSuspend = async () => void (release = await hold());
  try {
    await rm(work, { recursive: true, force: true });
    await mkdir(work, { mode: 0o750 });
    signal.throwIfAborted();
    await saveVm(live, backing, { to: work, sync, staySuspended: true, beforeSuspend });
    await completeSnapshot(live.hypervisor.format, work, toSnapshotRecord(backing));
    signal.throwIfAborted();
    await beforeCommit?.();
    signal.throwIfAborted();
    await rename(work, dir);
  } catch (cause) {
    await rm(work, { recursive: true, force: true }).catch(() => undefined);
    await release?.();
    await vm.resume();
    await settleDisk(live);
    if (signal.aborted) throw signal.reason;
    const what = `sandbox ${sandboxId} could not be paused, and runs on`;
    throw new AppError("snapshot_failed", what, { cause });
  }
  // From here on nothing may fail: the sandbox is paused.
  await flush(vm.dir).catch((error: unknown) => {
    log.warn("a paused sandbox may not survive a power cut", { sandbox_id: sandboxId, err: error });
  });
}

/**
 * When this resolves, the disk has what the guest has written, and the caller ends the process.
 * @throws AppError snapshot_failed, or the signal's reason; the guest runs on then
 */
export async function pauseDisk(live: LiveSandbox): Promise<void> {
  const { record, vm, signal, hypervisor } = live;
  const marker = join(vm.dir, PAUSED_DISK);
  try {
    if (record.origin === undefined) throw new Error("it was started by a version without pauses");
    const unsynced = await flushGuest(live, record.origin.versions.agent_version);
    if (unsynced !== "") throw new Error(unsynced);
    const names = await readdir(vm.dir);
    for (const name of [VM_RECORD, ...hypervisor.format.diskLayers.map((layer) => layer.name)]) {
      if (names.includes(name)) await flush(join(vm.dir, name));
    }
    signal.throwIfAborted();
    await writeFile(marker, "", { mode: 0o640 });
    await flush(vm.dir);
  } catch (cause) {
    await rm(marker, { force: true });
    signal.throwIfAborted();
    const what = `sandbox ${record.sandbox.sandboxId} could not be paused, and runs on`;
    throw new AppError("snapshot_failed", what, { cause });
  }
}

export interface Resume {
  readonly deps: RestoreDeps;
  readonly record: VmRecord & { readonly origin: BackingSnapshot };
  readonly guest: GuestSpec;
  readonly dirs: SwapFolders;
  readonly signal: AbortSignal;
  /** Called just before the folders are swapped. The returned function is called afterwards. */
  readonly onSwitch: (sandbox: DriverSandbox) => () => void;
  /** Present for a sleeping sandbox. Its guest keeps the names and files that it has changed. */
  readonly wake?: { readonly freePorts: () => void } | undefined;
  /** Awaited when only the swap of the folders and the guest's continuation are left. */
  readonly beforeRun?: (() => Promise<void>) | undefined;
}

/**
 * Leaves the paused state in `dirs.gone`, for the caller to remove.
 * @param parked the connection from before the pause, which is closed after a failure
 * @throws AppError restore_failed, or the signal's reason; the sandbox is still paused then
 */
export const resumeGuest = (resume: Resume, parked?: AgentConnection): Promise<Replacement> =>
  resumeFrom(resume, {
    dir: join(resume.dirs.own, PAUSED),
    failure: "could not be resumed, and is still paused",
    parked,
  }).catch((error: unknown) => {
    parked?.close();
    throw error;
  });

interface SavedState {
  /** Folder of a snapshot that the record's `origin` describes. */
  readonly dir: string;
  /** Completes "sandbox ID …" in the message of a failure. */
  readonly failure: string;
  /** The connection that the guest had when the state was saved. */
  readonly parked?: AgentConnection | undefined;
  /** Called with the new VM's folder, when that has the sandbox's log. */
  readonly prepareFolder?: (dir: string) => Promise<void>;
}

/** Gives a sandbox without a process a new VM with the state. Otherwise like `resumeGuest`. */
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
    network: guest,
    resources: guest,
    guestPorts: [],
    volumes: volumesFrom(dirs.own, record.sandbox.volumes),
  };
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  let vm: PreparedVm | undefined;
  try {
    await mkdir(dirs.next, { mode: 0o750 });
    await linkCommandLog(dirs);
    await markOwnOrigin(dirs.next);
    await state.prepareFolder?.(dirs.next);
    signal.throwIfAborted();
    vm = await deps.launcher.prepare(config, dirs.next);
    const initialization = initializeFrom(deps, vm, config.snapshot, sandboxId, {
      parked: state.parked,
      keepsNames: resume.wake !== undefined,
    });
    await vm.load();
    signal.throwIfAborted();
    resume.wake?.freePorts();
    const ports = await vm.claimPorts(guest.exposedPorts, record.sandbox.ports);
    const { id } = vm.process;
    const origin = await fillFolder(deps, config, dirs.next);
    const sandbox = { ...record.sandbox, pid: id.pid, ports, timings: {} };
    await writeVmRecord(dirs.next, { process: id, sandbox, origin });
    // The earlier folder goes next, and after a power cut the disk is of no use without the record.
    await Promise.all([flush(join(dirs.next, VM_RECORD)), resume.beforeRun?.()]);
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
