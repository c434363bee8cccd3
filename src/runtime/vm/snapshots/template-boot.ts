/** Boots a template once, and takes a snapshot of the ready guest. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import {
  AppError,
  type DriverSnapshot,
  type DriverVolume,
  type GuestLog,
  type GuestSpec,
  errorText,
  explainFailure,
  isAppError,
  untilAborted,
  withTimeLimit,
} from "../../../domain/index.ts";
import { toGuestLimit } from "../guest-limit.ts";
import { freeZeros } from "../../../system/files/file-holes.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { startBeside } from "../../agent/guest-background.ts";
import { assertOfflineMemory } from "../../agent/guest-machine.ts";
import { mountTmpfs } from "../../agent/guest-options.ts";
import { awaitAgent, idles, startGuest } from "../../agent/guest-start.ts";
import { mountVolumes, parkDrives } from "../../agent/guest-volumes.ts";
import { closeGate, toGatedGuest } from "../../agent/mount-gate.ts";
import { probeGuestPort } from "../../agent/probe-port.ts";
import { awaitReady, describeProbe, probeHttp } from "../../agent/readiness.ts";
import { findRootfs } from "../../disk/rootfs-file.ts";
import { volumeDisk } from "../../disk/volume-images.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { MEMORY_FILES } from "../../memory/saved-memory.ts";
import { listSavedDisks, saveVolumes, toSavedVolumes } from "../folders/saved-volumes.ts";
import { resetFolder, workFolder } from "../folders/snapshot-folders.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import { retryBoot, type BootAttempt } from "../guests/boot-retry.ts";
import { quoteConsole, readConsole } from "../guests/console.ts";
import { ProgramHold } from "../guests/program-hold.ts";
import type { ChangeableStart } from "../guests/start-changes.ts";
import type { BootConfig, BootedVm, PortMap, RestoreDeps, WatchBoot } from "../hypervisor.ts";
import { awaitIdle } from "../supervision/idle.ts";
import { publishSnapshot } from "../folders/snapshot-record.ts";
import { assertBootable } from "../../old-guests/index.ts";

/** From the agent's first response to the guest's command. This takes about a second. */
const COMMAND_START_MS = 120_000;
/** For each step between a ready guest and its snapshot. These take less than a second. */
const STEP_MS = 90_000;

export interface TemplateBoot
  extends RestoreDeps, Pick<BootConfig, "disk" | "maxSize" | "volumeCount" | "isBase"> {
  readonly templateId: string;
  /** Present if the guest continues as that sandbox, whose secrets and rules then apply. */
  readonly sandboxId?: string;
  /** Volumes of another snapshot. The guest mounts copies, which the new snapshot saves. */
  readonly volumes?: readonly DriverVolume[];
  /** The command is saved before it begins, because the sandbox gets further mounts. See `openGate`. */
  readonly isGated?: boolean;
  readonly rootfsPath: string;
  readonly guest: GuestSpec;
  /** Final folder of the snapshot, which is first made under a temporary name. */
  readonly dir: string;
  readonly assets: GuestAssets;
  readonly signal: AbortSignal;
  readonly onLog: GuestLog;
  readonly onStep: (step: string) => void;
  /** Absent for a guest that runs no command. */
  readonly watchDisk?: WatchBoot;
  /** Present for the start of a sandbox. */
  readonly changes?: ChangeableStart | undefined;
}

/**
 * Boots the guest, waits until it is ready, takes the snapshot and ends the VM. On failure nothing
 * is left behind.
 * @throws AppError guest_boot_failed, guest_probe_failed (with `console_tail`), snapshot_failed,
 * guest_assets_missing
 */
export function bootTemplate(boot: TemplateBoot): Promise<DriverSnapshot> {
  const diskNote = (pid: number) => boot.hypervisor.diskNote?.(pid);
  const guest = boot.isGated === true ? toGatedGuest(boot.guest) : boot.guest;
  return retryBoot({ ...boot, diskNote }, (attempt) => bootAndSave({ ...boot, guest }, attempt));
}

async function bootAndSave(given: TemplateBoot, attempt: BootAttempt): Promise<DriverSnapshot> {
  const stopped = new AbortController();
  const boot = { ...given, signal: AbortSignal.any([given.signal, stopped.signal]) };
  assertBootable(boot.assets);
  const dir = workFolder(boot.dir);
  const { templateId, guest, assets, rootfsPath } = boot;
  const versions = boot.launcher.bootVersions(assets);
  await resetFolder(dir);
  let vm: BootedVm | undefined;
  let endWatch: (() => void) | undefined;
  let console_tail: readonly string[] = [];
  try {
    const diskBytes = await readDiskSize(rootfsPath);
    const began = boot.clock.monotonic();
    boot.onStep(`booting with ${versions.extra["accelerator"] ?? boot.hypervisor.label}`);
    const guestPorts = probePorts(guest);
    const { maxSize, volumeCount, isBase, volumes = [] } = boot;
    const { format, layeredDisks } = boot.hypervisor;
    const sources = volumes.map(({ path }) => volumeDisk(path));
    const copies = await saveVolumes(layeredDisks, sources, dir);
    const config = {
      templateId,
      guest,
      assets,
      rootfsPath,
      diskBytes,
      guestPorts,
      maxSize,
      volumeCount,
      volumes: toSavedVolumes(dir, volumes),
      isBase,
      isVerbose: attempt.isVerbose,
    };

    vm = await boot.launcher.boot({ ...config, disk: boot.disk }, dir, boot.signal);
    vm.assignTo(boot.sandboxId ?? templateId);
    endWatch = boot.watchDisk?.(dir, (reason) => stopped.abort(reason));
    const following = follow(boot, vm, attempt, (tail) => (console_tail = tail));
    const ports = await vm.forwardedPorts(guestPorts);
    await following.commandStarted;
    const started = boot.clock.monotonic();
    // The probe may be for what runs beside the command.
    const leave = await untilAborted(following.startBeside(), following.signal);
    await awaitProbe(boot, following, ports);
    const limit = { clock: boot.clock, signal: following.signal, ms: STEP_MS };
    const volumeDrives = await withTimeLimit(
      following.park(),
      toGuestLimit("release the drives for volumes", limit),
    );
    const ready = boot.clock.monotonic();
    boot.onStep(`ready ${Math.round(ready - began)} ms after the boot; taking the snapshot`);
    await awaitIdle(vm.process.id.pid, boot.clock, following.signal);
    leave();
    const idle = boot.clock.monotonic();
    // The guest of a base snapshot has no programs.
    const connect = () => Promise.resolve(following.connection);
    const hold = new ProgramHold({ ...boot, connect }, isBase === true ? "none" : "required");
    await hold.prepare(versions.agent_version);
    await withTimeLimit(
      vm.saveInPlace(hold, following.signal),
      toGuestLimit("get saved", { ...limit, signal: boot.signal }),
    );
    const saved = boot.clock.monotonic();
    following.stop();
    await boot.changes?.detach();
    await vm.kill();
    await vm.removeRuntimeFiles();
    // The snapshot is also whole with its zeros, and a sandbox's start should not wait for this.
    if (boot.sandboxId === undefined)
      await freeZeros(join(dir, MEMORY_FILES.full)).catch((error: unknown) =>
        boot.onStep(`the saved memory keeps its zeros: ${errorText(error)}`),
      );
    boot.signal.throwIfAborted();
    for (const disk of [snapshotDisk(dir), ...listSavedDisks(dir, copies)])
      await layeredDisks.seal(disk, { signal: boot.signal });
    const record = { machine: { ...vm.machine, volumeDrives }, diskBytes, rootfsPath, ...copies };
    const bytes = await publishSnapshot(boot.hypervisor, dir, boot.dir, record);
    const flushed = boot.clock.monotonic();
    const timings = {
      command_started_ms: Math.round(started - began),
      first_answer_ms: Math.round(ready - began),
      settle_ms: Math.round(idle - ready),
      snapshot_ms: Math.round(saved - idle),
      flush_ms: Math.round(flushed - saved),
    };
    return { templateId, driver: format.driver, dir: boot.dir, versions, bytes, timings };
  } catch (thrown) {
    // If the guest has ended, its last console output may still be on the way.
    await boot.clock.sleep(vm?.process.alive() === false ? 20 : 0);
    await vm?.kill();
    await rm(dir, { recursive: true, force: true });
    if (boot.signal.aborted) throw boot.signal.reason;
    throw withConsole(thrown, console_tail);
  } finally {
    endWatch?.();
  }
}

/** If this fails, the snapshot is still usable, but its sandboxes cannot have volumes. */
async function parkAll(
  { onStep }: TemplateBoot,
  vm: BootedVm,
  connection: AgentConnection,
): Promise<readonly string[]> {
  try {
    return await parkDrives(connection, vm.driveSerials);
  } catch (error) {
    onStep(`sandboxes of this template can have no volumes: ${errorText(error)}`);
    return vm.machine.volumeDrives;
  }
}

export async function readDiskSize(rootfsPath: string): Promise<number> {
  const { sizeBytes } = await findRootfs(rootfsPath).catch((cause: unknown) => {
    throw new AppError("guest_boot_failed", "the root filesystem is missing", { cause });
  });
  return sizeBytes;
}

const probePorts = ({ probe }: GuestSpec): number[] => (probe === undefined ? [] : [probe.port]);

/**
 * Starts the command, and watches its log, the console and the process. The returned signal aborts
 * as soon as the guest cannot become ready.
 */
function follow(
  boot: TemplateBoot,
  vm: BootedVm,
  attempt: BootAttempt,
  onTail: (tail: readonly string[]) => void,
) {
  const { clock, random } = boot;
  const failed = new AbortController();
  const signal = AbortSignal.any([boot.signal, failed.signal]);
  let stopped = false;
  // The kernel writes to the console, the command to its log.
  const lines = new PassThrough();
  const console = readConsole(lines, (line) => {
    boot.onLog(line);
    onTail(console.tail());
  });
  vm.process.console.on("data", (text: string) => lines.write(text));
  vm.onRefusal((message) => lines.write(`${message}\n`));
  const connection = new AgentConnection(vm.process.agent, {
    clock,
    random,
    onLog: (_, bytes) => void lines.write(bytes),
  });
  let parked: Promise<readonly string[]> | undefined;
  const park = () => (parked ??= parkAll(boot, vm, connection));
  const commandStarted = new Promise<void>((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
    (boot.isBase === true ? startBase() : startCommand()).then(resolve, onRefused);
  });
  function startBase() {
    const checked = awaitAgent(connection, vm.subnet, boot).then(() =>
      assertOfflineMemory(connection),
    );
    return attempt.watch(vm.process, checked);
  }
  async function mountAndStart() {
    const { guest, volumes = [] } = boot;
    // No program of the image has run so far, so the kernel's boot need not be slowed down.
    if (guest.ceilings !== undefined) await vm.limitDisks(guest.ceilings);
    await boot.changes?.attach(vm, await vm.forwardedPorts(probePorts(guest)));
    if (boot.isGated === true) await closeGate(connection);
    if (volumes.length === 0) return startGuest(connection, guest);
    // A later tmpfs would hide the volumes inside it.
    const { tmpfs, ...options } = guest.options ?? {};
    await mountTmpfs(connection, { tmpfs, container: options.container });
    await mountVolumes(connection, volumes, await park(), guest);
    return startGuest(connection, { ...guest, options });
  }
  async function startCommand() {
    await attempt.watch(vm.process, awaitAgent(connection, vm.subnet, boot, boot.guest.options));
    const toError = () => {
      const what = `the guest's command did not start within ${COMMAND_START_MS / 60_000} minutes`;
      const error = new AppError("guest_boot_failed", `${what}; ${quoteConsole(console.tail())}`);
      failed.abort(error);
      return error;
    };
    const limit = { clock, ms: COMMAND_START_MS, signal, toError };
    const { ended } = await withTimeLimit(mountAndStart(), limit);
    const isPrompt = idles(boot.guest) && boot.guest.command.length + boot.guest.args.length > 0;
    const how = isPrompt ? "idling, because the command would wait for input" : "command started";
    lines.write(`templatecenter: ${how}\n`);
    void ended.then(onEnded, () => undefined);
  }
  function onEnded(how: string) {
    lines.write(`templatecenter: command ended ${how}\n`);
    const what = `the guest's command ended ${how} before it was ready`;
    if (!stopped) failed.abort(new AppError("guest_boot_failed", what));
  }
  /**
   * The connection also fails when the guest has ended, which is reported below with more detail.
   */
  function onRefused(error: unknown) {
    if (isAppError(error, "size_unavailable") || isAppError(error, "guest_boot_failed"))
      failed.abort(error);
    else if (!isAppError(error, "sandbox_unavailable")) failed.abort(bootFailed(error));
  }
  commandStarted.catch(() => undefined);
  void vm.process.exited.then(async () => {
    if (stopped) return;
    // Before the agent, only the kernel and the init script can have written the reason.
    const quote = connection.isReady ? "" : `; ${quoteConsole(console.tail())}`;
    const what = `the guest ended before it was ready${quote}`;
    failed.abort(await boot.hypervisor.explain("guest_boot_failed", vm.dir, what, undefined));
  });
  const beside = { clock, signal, onStep: boot.onStep, onOutput: (b: Buffer) => lines.write(b) };
  return {
    connection,
    commandStarted,
    park,
    signal,
    stop: () => (stopped = true),
    startBeside: async () =>
      boot.guest.start === undefined
        ? () => undefined
        : startBeside(connection, boot.guest, beside),
  };
}

/** Resolves when the guest has responded to its probe, or at once if it has none. */
export async function awaitProbe(
  { guest, clock, onStep }: Pick<TemplateBoot, "guest" | "clock" | "onStep">,
  { connection, signal }: Pick<ReturnType<typeof follow>, "connection" | "signal">,
  ports: PortMap,
): Promise<void> {
  const { probe, start: beside } = guest;
  const target = probe === undefined ? undefined : ports[probe.port];
  if (probe === undefined || target === undefined) return;
  onStep(`command started; asking ${describeProbe(probe)}`);
  const { port, path } = probe;
  const check = path === undefined ? probeGuestPort(connection, port) : probeHttp(target, path);
  try {
    await awaitReady(probe, check, { clock, signal });
  } catch (error) {
    const isSilent = idles(guest) && beside?.command === undefined;
    if (!isSilent || !isAppError(error, "guest_probe_failed")) throw error;
    const why = "the image has no command that goes on without a terminal, so its sandboxes idle";
    throw new AppError(error.code, `${error.message}; ${why}`, { meta: error.meta });
  }
}

const bootFailed = (cause: unknown): AppError =>
  new AppError("guest_boot_failed", `the guest's command did not start: ${errorText(cause)}`, {
    cause,
  });

const withConsole = (error: unknown, console_tail: readonly string[]): AppError =>
  isAppError(error) && error.code !== "driver_unavailable"
    ? new AppError(error.code, error.message, {
        cause: error.cause,
        meta: { ...error.meta, console_tail },
      })
    : explainFailure("snapshot_failed", "the template could not be booted and snapshotted", error, {
        console_tail,
      });
