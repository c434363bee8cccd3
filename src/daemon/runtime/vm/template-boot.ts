/** Boots a template once, and takes a snapshot of the ready guest. */
import { mkdir, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { PassThrough } from "node:stream";
import {
  AppError,
  errorText,
  isAppError,
  type Clock,
  type ComponentVersions,
  type DriverSnapshot,
  type GuestLog,
  type GuestSpec,
  type Random,
} from "../../../domain/index.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import { askGuestPort } from "../agent/probe-port.ts";
import { GuestLink } from "../agent/agent-connection.ts";
import { startBeside } from "../agent/guest-background.ts";
import { idles, startGuest } from "../agent/guest-start.ts";
import { parkDrives } from "../agent/guest-volumes.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { askHttp, awaitReady, questionOf } from "../agent/readiness.ts";
import { VM_FILES, shapeOf, type VmOptions } from "../qemu/command.ts";
import { readConsole } from "./console.ts";
import {
  endMachine,
  forwardedPorts,
  saveState,
  startMachine,
  withQemuLog,
  type Machine,
} from "../qemu/machine.ts";
import { networkOf, RULES_SOCKET } from "../qemu/network.ts";
import { awaitQuiet } from "./idle.ts";
import { publishSnapshot, workFolder } from "./snapshot.ts";
import type { Chosen } from "../qemu/trial.ts";
import type { Spawned } from "../qemu/vm-process.ts";
import { driveName, NEW_DRIVES } from "../qemu/volume-drives.ts";

/** From QEMU's start to the guest's command. Even under emulation this takes only seconds. */
const COMMAND_START_MS = 120_000;

export interface TemplateBoot {
  readonly templateId: string;
  readonly rootfsPath: string;
  readonly guest: GuestSpec;
  /** Final folder of the snapshot, which is first made under a temporary name. */
  readonly dir: string;
  readonly program: string;
  readonly chosen: Chosen;
  readonly assets: GuestAssets;
  readonly versions: ComponentVersions;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  readonly onLog: GuestLog;
  readonly onStep: (step: string) => void;
  /** Called when the process starts, so that it is not mistaken for a leftover. */
  readonly onProcess: (spawned: Spawned) => void;
  /** Name of QEMU's CPU model. */
  readonly cpu: string;
}

/** Refuses the agents before 1.2, which would never answer the request to start the command. */
function assertBootable({ kernel, versions }: GuestAssets): void {
  if (!/^1\.[01]\.\d+\+/.test(versions.agent_version)) return;
  const command = `templatecenter guest install --dir ${dirname(kernel)}`;
  const text = `the guest files are those of an earlier release; run: ${command}`;
  throw new AppError("guest_assets_missing", text);
}

/**
 * Boots the guest, waits until it is ready, takes the snapshot and ends the VM. On failure nothing
 * is left behind.
 * @throws AppError guest_boot_failed, guest_probe_failed (with `console_tail`), snapshot_failed,
 * guest_assets_missing
 */
export async function bootTemplate(boot: TemplateBoot): Promise<DriverSnapshot> {
  assertBootable(boot.assets);
  const dir = workFolder(boot.dir);
  await rm(dir, { recursive: true, force: true });
  await mkdir(dir, { recursive: true, mode: 0o750 });
  let machine: Machine | undefined;
  let console_tail: readonly string[] = [];
  try {
    const diskBytes = await prepare(boot, dir);
    const began = boot.clock.monotonic();
    boot.onStep(`booting with ${boot.chosen.accelerator}`);
    machine = await start(boot, dir);
    const following = follow(boot, machine, (tail) => (console_tail = tail));
    const ports = await forwardedPorts(machine.qmp, probePorts(boot.guest));
    await following.commandStarted;
    const started = boot.clock.monotonic();
    // The probe may be for what runs beside the command.
    const leave = await following.startBeside();
    await awaitAnswer(boot, following, ports);
    const volumeDrives = await parkAll(boot, following.link);
    const ready = boot.clock.monotonic();
    boot.onStep(`ready ${Math.round(ready - began)} ms after the boot; taking the snapshot`);
    await awaitQuiet(machine.process.id.pid, boot.clock, following.signal);
    leave();
    const quiet = boot.clock.monotonic();
    await saveState(machine, following.signal);
    const saved = boot.clock.monotonic();
    following.stop();
    await endMachine(machine, boot.clock);
    for (const name of [VM_FILES.qmp, VM_FILES.incoming, RULES_SOCKET])
      await rm(join(dir, name), { force: true });
    boot.signal.throwIfAborted();
    const shape = { ...shapeOf(boot.guest, boot.cpu), volumeDrives };
    const { rootfsPath } = boot;
    const bytes = await publishSnapshot(dir, boot.dir, { shape, diskBytes, rootfsPath });
    const flushed = boot.clock.monotonic();
    const timings = {
      command_started_ms: Math.round(started - began),
      first_answer_ms: Math.round(ready - began),
      settle_ms: Math.round(quiet - ready),
      snapshot_ms: Math.round(saved - quiet),
      flush_ms: Math.round(flushed - saved),
    };
    const { templateId, versions } = boot;
    return { templateId, driver: "qemu", dir: boot.dir, versions, bytes, timings };
  } catch (thrown) {
    // If the guest has ended, its last console output may still be on the way.
    await boot.clock.sleep(machine?.process.alive() === false ? 20 : 0);
    if (machine !== undefined) await endMachine(machine, boot.clock);
    await rm(dir, { recursive: true, force: true });
    if (boot.signal.aborted) throw boot.signal.reason;
    throw withConsole(thrown, console_tail);
  }
}

/** A guest that cannot do this, or has ended, only gets no volumes. */
async function parkAll({ onStep }: TemplateBoot, link: GuestLink): Promise<readonly string[]> {
  try {
    return await parkDrives(
      link,
      NEW_DRIVES.map((_, slot) => driveName(slot)),
    );
  } catch (error) {
    onStep(`sandboxes of this template can have no volumes: ${errorText(error)}`);
    return NEW_DRIVES;
  }
}

/** Writes the disk overlay. Returns the disk's size. */
async function prepare(boot: TemplateBoot, dir: string): Promise<number> {
  const { size } = await stat(boot.rootfsPath).catch((cause: unknown) => {
    throw new AppError("guest_boot_failed", "the root filesystem is missing", { cause });
  });
  const backing = { path: boot.rootfsPath, format: "raw" } as const;
  await writeOverlay(join(dir, VM_FILES.disk), size, backing);
  return size;
}

const probePorts = ({ probe }: GuestSpec): number[] => (probe === undefined ? [] : [probe.port]);

async function start(boot: TemplateBoot, dir: string): Promise<Machine> {
  const { chosen, assets } = boot;
  const vm: VmOptions = {
    name: `boot-${boot.templateId}`,
    accelerator: chosen.accelerator,
    shape: shapeOf(boot.guest, boot.cpu),
    ...networkOf(boot.guest),
    memory: { path: VM_FILES.memory, share: true },
    diskPath: VM_FILES.disk,
    below: [{ path: boot.rootfsPath, format: "raw" }],
    guestPorts: probePorts(boot.guest),
    start: { boot: { kernel: assets.kernel, initrd: assets.initramfs, tscKhz: chosen.tscKhz } },
  };
  const machine = await startMachine(boot.program, vm, dir, undefined, boot.clock, boot.signal);
  boot.onProcess(machine.process);
  return machine;
}

/**
 * Starts the command, and watches its log, the console and the process. The returned signal aborts
 * as soon as the guest cannot become ready.
 */
function follow(boot: TemplateBoot, machine: Machine, onTail: (tail: readonly string[]) => void) {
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
  machine.process.console.on("data", (bytes: Buffer) => lines.write(bytes));
  const link = new GuestLink(machine.process.agent, {
    clock,
    random,
    onLog: (_, bytes) => void lines.write(bytes),
  });
  const commandStarted = new Promise<void>((resolve, reject) => {
    const timer = clock.after(COMMAND_START_MS, () =>
      failed.abort(
        new AppError("guest_boot_failed", "the guest's command did not start within 2 minutes"),
      ),
    );
    signal.addEventListener("abort", () => {
      timer.cancel();
      reject(signal.reason as Error);
    });
    startGuest(link, boot.guest, boot).then(({ ended }) => {
      timer.cancel();
      const isPrompt = idles(boot.guest) && boot.guest.command.length + boot.guest.args.length > 0;
      const how = isPrompt ? "idling, because the command would wait for input" : "command started";
      lines.write(`templatecenter: ${how}\n`);
      resolve();
      void ended.then(onEnded, () => undefined);
    }, onRefused);
  });
  function onEnded(how: string) {
    lines.write(`templatecenter: command ended ${how}\n`);
    const what = `the guest's command ended ${how} before it was ready`;
    if (!stopped) failed.abort(new AppError("guest_boot_failed", what));
  }
  /** The link also fails when the guest has ended, which is reported below with more detail. */
  function onRefused(error: unknown) {
    if (!isAppError(error, "sandbox_unavailable")) failed.abort(bootFailed(error));
  }
  commandStarted.catch(() => undefined);
  void machine.process.ended.then(async () => {
    if (stopped) return;
    const what = "the guest ended before it was ready";
    failed.abort(await withQemuLog("guest_boot_failed", machine.dir, what, undefined));
  });
  const beside = { clock, signal, onStep: boot.onStep, onOutput: (b: Buffer) => lines.write(b) };
  return {
    link,
    commandStarted,
    signal,
    stop: () => (stopped = true),
    startBeside: async () =>
      boot.guest.start === undefined ? () => undefined : startBeside(link, boot.guest, beside),
  };
}

/** Resolves when the guest has answered its probe, or at once if it has none. */
async function awaitAnswer(
  { guest, clock, onStep }: TemplateBoot,
  { link, signal }: Pick<ReturnType<typeof follow>, "link" | "signal">,
  ports: Awaited<ReturnType<typeof forwardedPorts>>,
): Promise<void> {
  const { probe, start: beside } = guest;
  const target = probe === undefined ? undefined : ports[probe.port];
  if (probe === undefined || target === undefined) return;
  onStep(`command started; asking ${questionOf(probe)}`);
  const { port, path } = probe;
  const ask = path === undefined ? askGuestPort(link, port) : askHttp(target, path);
  try {
    await awaitReady(probe, ask, { clock, signal });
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
    : new AppError("snapshot_failed", "the template could not be booted and snapshotted", {
        cause: error,
        meta: { console_tail },
      });
