/**
 * Starts a stopped sandbox from its disk. The guest of a base snapshot mounts the disk. On a host
 * that can have no base, the disk is booted as a template is, and the sandbox resumes from the
 * resulting snapshot. The new guest writes to an overlay in another folder until it is ready, so a
 * failure at any point leaves the disk as it was.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  type AwaitTurn,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestSpec,
  type RuntimeDriver,
  type WithSpace,
  errorText,
  getArchitecture,
  isAppError,
  toGuestSize,
} from "../../../domain/index.ts";
import { awaitMainExit } from "../../agent/agent-client.ts";
import { continueCommandLog } from "../../agent/command-log.ts";
import { readCommandLog } from "../../agent/log-files.ts";
import { describeEnd, idles } from "../../agent/guest-start.ts";
import { hasOwnCommand } from "../../agent/mount-gate.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { findStoppedDisk, toIdleGuest, type StoppedDisk } from "../folders/stopped-disk.ts";
import { readVmRecord, type VmRecord } from "../folders/vm-folder.ts";
import type { Initialization } from "../guests/initialization.ts";
import { onlineSize, roomToGrow } from "../guests/machine-size.ts";
import type { ChangeableStart } from "../guests/start-changes.ts";
import { listServedPaths, repairVolumes } from "../guests/volumes.ts";
import type { PreparedVm, WatchBoot } from "../hypervisor.ts";
import { readSnapshot } from "../folders/snapshot-record.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";
import type { BaseSnapshots } from "../starts/base-snapshots.ts";
import { findSizeClass } from "../starts/size-classes.ts";
import { isSpaceRefusal, withBootSpace } from "../starts/boot-space.ts";
import { awaitIdle } from "../supervision/idle.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import { completeStart } from "./complete-start.ts";
import { resumeFrom, type Resume } from "./resume.ts";
import type { Replacement } from "./rollback.ts";

interface Restart extends Omit<Resume, "record"> {
  readonly vms: Supervisor;
  readonly bases: BaseSnapshots;
  readonly disk: StoppedDisk;
  /** Folder for the snapshot, which exists only meanwhile. */
  readonly bootDir: string;
  readonly isIdle: boolean;
  readonly awaitTurn: AwaitTurn | undefined;
  readonly withSpace: WithSpace | undefined;
  readonly watchDisk: WatchBoot;
  readonly changes: ChangeableStart | undefined;
  readonly volumes: NonNullable<VmRecord["sandbox"]["volumes"]>;
  readonly servedPaths: readonly string[];
}

/** A VM that has loaded its state, and is not the sandbox's yet. */
type Started = [vm: PreparedVm, record: VmRecord, agent: Initialization["agent"]];

/** Even under emulation on a busy host, the steps before the command take only seconds. */
const COMMAND_START_MS = 120_000;
/** The end of the log that an error includes. */
const MAX_TAIL_BYTES = 2_048;

const ignore = (): void => undefined;

/**
 * The caller holds the sandbox's lock.
 * @throws AppError restore_failed, or the signal's reason; the sandbox is still stopped then
 */
export async function restartSandbox(
  vms: Supervisor,
  bases: BaseSnapshots,
  input: Parameters<NonNullable<RuntimeDriver["restart"]>>[0],
  signal: AbortSignal,
  { awaitTurn, withSpace }: Parameters<NonNullable<RuntimeDriver["restart"]>>[1] = {},
): Promise<DriverSandbox> {
  const { sandboxId, guest, volumes = [], isIdle = false, servedPaths = [] } = input;
  const { hypervisor, sandboxesDir } = vms.deps;
  const bootDir = join(sandboxesDir, `.boot-${sandboxId}`);
  const disk = await findStoppedDisk(hypervisor, sandboxId, vms.running.folder(sandboxId));
  const watchDisk = vms.disks.watchBoot({ sandboxId });
  return vms.withSwap(sandboxId, async (swap) => {
    await repairVolumes(volumes, hypervisor, signal);
    // Until the earlier connection is closed, it may still append to the log.
    await vms.agents.close(sandboxId);
    const started = await vms.work.during([bootDir, workFolder(bootDir)], () =>
      restartGuest({
        ...swap,
        awaitTurn,
        withSpace,
        vms,
        bases,
        disk,
        guest,
        volumes,
        isIdle,
        servedPaths,
        bootDir,
        signal,
        watchDisk,
        changes: vms.startChanges.find(sandboxId),
      }),
    );
    const { sandbox } = started;
    vms.register(sandboxId, started);
    await vms.removeReplaced(sandboxId, swap.dirs);
    vms.noteDiskChange(sandbox);
    return sandbox;
  });
}

function findRestartClass(guest: GuestSpec, { origin }: VmRecord, volumeCount: number) {
  const size = toGuestSize({ ...guest, memoryMib: onlineSize(origin).memoryMib });
  return findSizeClass(size, roomToGrow(origin) ?? size, volumeCount);
}

export async function keepRestartBase(
  vms: Supervisor,
  bases: BaseSnapshots,
  ...[{ sandboxId, guest, volumeCount }, options]: Parameters<
    NonNullable<RuntimeDriver["keepRestartBase"]>
  >
): Promise<void> {
  const record = await readVmRecord(vms.running.folder(sandboxId));
  const sizeClass = record && findRestartClass(guest, record, volumeCount);
  if (sizeClass !== undefined) await bases.keep(sizeClass, getArchitecture(guest), options);
}

async function restartGuest(restart: Restart): Promise<Replacement> {
  const { deps, disk, bootDir, volumes } = restart;
  const began = deps.clock.monotonic();
  try {
    const snapshot = await makeSnapshot(restart);

    let failure: AppError | undefined;
    const { machine, awaitsImage, ...files } = await readSnapshot(snapshot);
    const { volumes: _before, ...rest } = disk.record.sandbox;
    const record = {
      ...disk.record,
      sandbox: volumes.length === 0 ? rest : { ...rest, volumes },
      origin: { ...machine, ...files, versions: snapshot.versions },
    };
    const complete = async (...started: Started) => {
      const [vm, { sandbox }] = started;
      await restart.changes?.attach(vm, sandbox.ports);
      if (awaitsImage) await startOnBase(restart, ...started);
      else if (hasMounts(restart)) await mountAfterBoot(restart, ...started);
      // The VM's folder is renamed next.
      await restart.changes?.detach();
    };
    const resumed = await resumeFrom(
      { ...restart, record },
      {
        dir: bootDir,
        failure: "could not be started, and is still stopped",
        prepare: continueCommandLog,
        complete: (...started) =>
          complete(...started).catch((cause: unknown) => {
            throw (failure = toStartError(restart, cause));
          }),
      },
    ).catch((error: unknown) => {
      restart.signal.throwIfAborted();
      throw failure ?? error;
    });
    const boot_ms = Math.round(deps.clock.monotonic() - began);
    const timings = { ...resumed.sandbox.timings, boot_ms };
    return { ...resumed, sandbox: { ...resumed.sandbox, timings } };
  } finally {
    await rm(bootDir, { recursive: true, force: true }).catch(ignore);
  }
}

/** Resolves when the guest is as ready as after a boot. */
async function startOnBase(restart: Restart, ...[vm, record, agent]: Started): Promise<void> {
  if (agent === undefined) throw new Error("the base snapshot has no agent");
  const { connection } = agent;
  const { clock } = restart.deps;
  const guest = toStartedGuest(restart);
  const endTurn = await restart.awaitTurn?.();
  const failed = new AbortController();
  const fail = (what: string) => failed.abort(new AppError("guest_boot_failed", what));
  const signal = AbortSignal.any([restart.signal, failed.signal]);
  const endWatch = restart.watchDisk(vm.dir, (reason) => failed.abort(reason));
  const startTimer = () =>
    clock.after(COMMAND_START_MS, () => fail("the guest's command did not start within 2 minutes"));
  let timer = startTimer();
  const onMain = () => {
    timer.cancel();
    endTurn?.();
    void awaitMainExit(connection).then((end) =>
      fail(`the guest's command ended${end ? ` ${describeEnd(end)}` : ""} before it was ready`),
    );
  };
  const connect = () => connection.ready.then(() => connection);
  const live = { ...restart.vms.live({ record, vm, agent: undefined, signal }), connect };
  try {
    await vm.resume();
    await completeStart(live, {
      guest,
      ports: record.sandbox.ports,
      awaitsImage: true,
      programs: "none",
      volumes: restart.volumes,
      servedPaths: restart.servedPaths,
      drives: record.origin.volumeDrives,
      async whileMounting(mounting) {
        timer.cancel();
        await mounting;
        timer = startTimer();
      },
      onMain,
      skipReadiness: restart.changes?.skipReadiness,
    });
    // A command that fails at once must leave the sandbox stopped.
    if (!idles(guest) && guest.probe === undefined)
      await awaitIdle(record.process.pid, clock, signal);
  } catch (error) {
    if (!isAppError(error)) throw error;
    await (await agent.log).close();
    const { bytes } = await readCommandLog(vm.dir);
    const console_tail = Buffer.from(bytes)
      .subarray(-MAX_TAIL_BYTES)
      .toString()
      .trimEnd()
      .split("\n");
    throw new AppError(error.code, error.message, { meta: { ...error.meta, console_tail } });
  } finally {
    timer.cancel();
    endTurn?.();
    endWatch();
  }
}

/** Comes before the swap of the folders, after which a crash leaves the guest running as it is. */
async function mountAfterBoot(restart: Restart, ...[vm, record, agent]: Started): Promise<void> {
  const { vms, volumes, servedPaths, signal, changes } = restart;
  if (agent === undefined) throw new Error("the guest has no agent");
  const connect = () => agent.connection.ready.then(() => agent.connection);
  const live = { ...vms.live({ record, vm, agent: undefined, signal }), connect };
  await vm.resume();
  await completeStart(live, {
    guest: toStartedGuest(restart),
    ports: record.sandbox.ports,
    awaitsImage: false,
    programs: isGatedAtBoot(restart) ? "gated" : "none",
    volumes,
    servedPaths,
    drives: record.origin.volumeDrives,
    skipReadiness: changes?.skipReadiness,
  });
}

const hasMounts = (restart: Restart): boolean =>
  restart.volumes.length > 0 || listServedPaths(restart).length > 0;

const isGatedAtBoot = (restart: Restart): boolean =>
  hasMounts(restart) && hasOwnCommand(toStartedGuest(restart));

function toStartedGuest({ guest, disk, isIdle }: Restart): GuestSpec {
  const sized = { ...guest, memoryMib: onlineSize(disk.record.origin).memoryMib };
  return isIdle ? toIdleGuest(sized) : sized;
}

async function makeSnapshot(restart: Restart): Promise<DriverSnapshot> {
  const { deps, bases, disk, bootDir: dir, signal, watchDisk, withSpace, isIdle } = restart;
  const { sandbox, origin } = disk.record;
  const architecture = getArchitecture(restart.guest);
  const assets = await deps.hypervisor.assets(architecture);
  const [guest, maxSize] = [toStartedGuest(restart), roomToGrow(origin)];
  const image = {
    templateId: sandbox.templateId,
    rootfsPath: origin.rootfsPath,
    disk: disk.location,
    dir,
  };
  const volumeCount = restart.volumes.length;
  const sizeClass = findRestartClass(guest, disk.record, volumeCount);
  const writes = { boots: { memoryMib: guest.memoryMib, isIdle }, disk: disk.location };
  const boot = () =>
    withBootSpace(withSpace, writes, () =>
      bootTemplate({
        ...deps,
        ...image,
        sandboxId: sandbox.sandboxId,
        guest,
        isGated: isGatedAtBoot(restart),
        maxSize,
        volumeCount,
        assets,
        signal,
        onLog: ignore,
        onStep: ignore,
        changes: restart.changes,
        watchDisk,
      }),
    );
  try {
    if (sizeClass === undefined) return await boot();
    return await bases
      .link(
        { ...image, sizeClass, architecture, memoryMib: guest.memoryMib },
        { signal, withSpace },
      )
      .catch((error: unknown) => {
        if (!isAppError(error, "size_unavailable")) throw error;
        return boot();
      });
  } catch (cause) {
    signal.throwIfAborted();
    throw isSpaceRefusal(cause) ? cause : toStartError(restart, cause);
  }
}

function toStartError({ disk, isIdle }: Restart, cause: unknown): AppError {
  const { sandboxId } = disk.record.sandbox;
  const what = `sandbox ${sandboxId} could not be started, and is still stopped`;
  const hint = `\`templatecenter sandbox start --idle ${sandboxId}\` leaves out its command`;
  const meta = { ...(isAppError(cause) ? cause.meta : {}), ...(isIdle ? {} : { hint }) };
  return new AppError("restore_failed", `${what}: ${errorText(cause)}`, { meta });
}
