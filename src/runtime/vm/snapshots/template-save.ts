/** Starts an image once, and takes a snapshot of the ready guest. */
import { rm } from "node:fs/promises";
import {
  AppError,
  type DriverSnapshot,
  type DriverVolume,
  explainFailure,
  isAppError,
  untilAborted,
  withTimeLimit,
} from "../../../domain/index.ts";
import { toGatedGuest } from "../../agent/mount-gate.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import { listSavedDisks, saveVolumes, toSavedVolumes } from "../folders/saved-volumes.ts";
import { resetFolder, workFolder } from "../folders/snapshot-folders.ts";
import { publishSnapshot } from "../folders/snapshot-record.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import { toGuestLimit } from "../guest-limit.ts";
import { unlessImageIsMissing } from "../guests/missing-image.ts";
import { ProgramHold } from "../guests/program-hold.ts";
import type { OwnVm } from "../hypervisor.ts";
import { QUIET_MS, awaitIdle } from "../supervision/idle.ts";
import {
  awaitProbe,
  followGuest,
  probePorts,
  type LaunchedGuest,
  type TemplateStart,
} from "./ready-guest.ts";

/** For each step between a ready guest and its snapshot. These take less than a second. */
const STEP_MS = 90_000;

/** Starts the VM in the folder that becomes the snapshot's. */
export type Launch = (
  start: TemplateStart,
  place: {
    readonly dir: string;
    readonly diskBytes: number;
    readonly guestPorts: readonly number[];
    readonly volumes: readonly DriverVolume[];
  },
) => Promise<LaunchedGuest>;

/**
 * Launches the guest, waits until it is ready, takes the snapshot and ends the VM. On failure
 * nothing is left behind.
 * @throws AppError guest_boot_failed, guest_probe_failed (with `console_tail`), snapshot_failed
 */
export async function saveReadyGuest(
  given: TemplateStart,
  launch: Launch,
): Promise<DriverSnapshot> {
  const stopped = new AbortController();
  const guest = given.isGated === true ? toGatedGuest(given.guest) : given.guest;
  const start = { ...given, guest, signal: AbortSignal.any([given.signal, stopped.signal]) };
  const { templateId, rootfsPath, volumes = [], clock, hypervisor } = start;
  const { format, layeredDisks } = hypervisor;
  const dir = workFolder(start.dir);
  await resetFolder(dir);
  let vm: OwnVm | undefined;
  let endWatch: (() => void) | undefined;
  let console_tail: readonly string[] = [];
  try {
    const diskBytes = await readDiskSize(rootfsPath);
    const guestPorts = probePorts(guest);
    const sources = volumes.map(({ path }) => volumeDisk(path));
    const copies = await saveVolumes(layeredDisks, sources, dir);
    const place = { dir, diskBytes, guestPorts, volumes: toSavedVolumes(dir, volumes) };
    const launched = await launch(start, place);
    const began = clock.monotonic();
    const { versions } = launched;
    vm = launched.vm;
    vm.assignTo(start.sandboxId ?? templateId);
    endWatch = start.watchDisk?.(dir, (reason) => stopped.abort(reason));
    const { id, exited } = vm.process;
    const diskNote = () => hypervisor.diskNote?.(id.pid);
    unlessImageIsMissing({ clock, templateId, diskNote }, exited).catch((error: unknown) =>
      stopped.abort(error),
    );
    // Must be requested first: a VM may respond to nothing while it loads a state.
    const forwarding = vm.forwardedPorts(guestPorts);
    const following = followGuest(start, launched, (tail) => (console_tail = tail));
    const ports = await forwarding;
    await following.commandStarted;
    const started = clock.monotonic();
    // The probe may be for what runs beside the command.
    const leave = await untilAborted(following.startBeside(), following.signal);
    await awaitProbe(start, following, ports);
    const limit = { clock, signal: following.signal, ms: STEP_MS };
    const volumeDrives = await withTimeLimit(
      following.park(),
      toGuestLimit("release the drives for volumes", limit),
    );
    const ready = clock.monotonic();
    start.onStep(`ready after ${Math.round(ready - began)} ms; taking the snapshot`);
    const quietMs = QUIET_MS[guest.probe === undefined ? "unprobed" : "probed"];
    await awaitIdle(vm.process.id.pid, clock, following.signal, quietMs);
    leave();
    const idle = clock.monotonic();
    // The guest of a base snapshot has no programs.
    const connect = () => Promise.resolve(following.connection);
    const hold = new ProgramHold(
      { ...start, connect, isForTemplate: true },
      start.isBase === true ? "none" : "required",
    );
    await hold.prepare(versions.agent_version);
    await withTimeLimit(
      launched.save(hold, following.connection, following.signal),
      toGuestLimit("get saved", { ...limit, signal: start.signal }),
    );
    const saved = clock.monotonic();
    following.stop();
    await start.changes?.detach();
    await vm.kill();
    await vm.removeRuntimeFiles();
    await launched.finish();
    start.signal.throwIfAborted();
    for (const disk of [snapshotDisk(dir), ...listSavedDisks(dir, copies)])
      await layeredDisks.seal(disk, { signal: start.signal });
    const machine = { ...launched.machine, volumeDrives };
    const record = { machine, diskBytes, rootfsPath, ...copies };
    const bytes = await publishSnapshot(hypervisor, dir, start.dir, record);
    const timings = {
      command_started_ms: Math.round(started - began),
      first_answer_ms: Math.round(ready - began),
      settle_ms: Math.round(idle - ready),
      snapshot_ms: Math.round(saved - idle),
      flush_ms: Math.round(clock.monotonic() - saved),
    };
    return { templateId, driver: format.driver, dir: start.dir, versions, bytes, timings };
  } catch (thrown) {
    // If the guest has ended, its last console output may still be on the way.
    await clock.sleep(vm?.process.alive() === false ? 20 : 0);
    await vm?.kill();
    await rm(dir, { recursive: true, force: true });
    if (start.signal.aborted) throw start.signal.reason;
    throw withConsole(thrown, console_tail);
  } finally {
    endWatch?.();
  }
}

export async function readDiskSize(rootfsPath: string): Promise<number> {
  const { sizeBytes } = await findRootfs(rootfsPath).catch((cause: unknown) => {
    throw new AppError("guest_boot_failed", "the root filesystem is missing", { cause });
  });
  return sizeBytes;
}

const withConsole = (error: unknown, console_tail: readonly string[]): AppError =>
  isAppError(error) && error.code !== "driver_unavailable"
    ? new AppError(error.code, error.message, {
        cause: error.cause,
        meta: { ...error.meta, console_tail },
      })
    : explainFailure(
        "snapshot_failed",
        "the template could not be started and snapshotted",
        error,
        {
          console_tail,
        },
      );
