/** Starts an image's command in the guest of a future snapshot, and waits until it is ready. */
import { PassThrough } from "node:stream";
import {
  AppError,
  type ComponentVersions,
  type DriverVolume,
  type GuestLog,
  type GuestSpec,
  errorText,
  isAppError,
  withTimeLimit,
} from "../../../domain/index.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { startBeside } from "../../agent/guest-background.ts";
import { mountTmpfs } from "../../agent/guest-options.ts";
import { awaitAgent, idles, startGuest } from "../../agent/guest-start.ts";
import { mountVolumes } from "../../agent/guest-volumes.ts";
import { closeGate } from "../../agent/mount-gate.ts";
import { probeGuestPort } from "../../agent/probe-port.ts";
import { awaitReady, describeProbe, probeHttp } from "../../agent/readiness.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { quoteConsole, readConsole } from "../guests/console.ts";
import type { ChangeableStart } from "../guests/start-changes.ts";
import type {
  BootConfig,
  MachineConfig,
  OwnVm,
  PortMap,
  RestoreDeps,
  SaveHold,
  WatchBoot,
} from "../hypervisor.ts";

/** From the agent's first response to the guest's command. This takes about a second. */
const COMMAND_START_MS = 120_000;

export interface TemplateStart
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

/** A new VM, with the steps in which a boot differs from a start on a base snapshot. */
export interface LaunchedGuest {
  readonly vm: OwnVm;
  readonly machine: MachineConfig;
  readonly versions: ComponentVersions;
  /** Resolves when the guest has its size, and is ready for the command. Calls `awaitAgent`. */
  prepare(connection: AgentConnection, awaitAgent: () => Promise<void>): Promise<unknown>;
  /** Frees the drives for volumes. @returns their names */
  parkDrives(connection: AgentConnection): Promise<readonly string[]>;
  /** Suspends the guest for good, and writes its memory and devices into the VM's folder. */
  save(hold: SaveHold, connection: AgentConnection, signal: AbortSignal): Promise<void>;
  /** Completes the files in that folder after the VM has ended. */
  finish(): Promise<void>;
}

export const probePorts = ({ probe }: GuestSpec): number[] =>
  probe === undefined ? [] : [probe.port];

/**
 * Starts the command, and watches its log, the console and the process. The returned signal aborts
 * as soon as the guest cannot become ready.
 */
export function followGuest(
  start: TemplateStart,
  launched: LaunchedGuest,
  onTail: (tail: readonly string[]) => void,
) {
  const { clock, random } = start;
  const { vm } = launched;
  const failed = new AbortController();
  const signal = AbortSignal.any([start.signal, failed.signal]);
  let stopped = false;
  // The kernel writes to the console, the command to its log.
  const lines = new PassThrough();
  const console = readConsole(lines, (line) => {
    start.onLog(line);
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
  const park = () => (parked ??= launched.parkDrives(connection));
  const commandStarted = new Promise<void>((resolve, reject) => {
    signal.addEventListener("abort", () => reject(signal.reason as Error));
    startCommand().then(resolve, onRefused);
  });
  async function mountAndStart() {
    const { guest, volumes = [] } = start;
    // No program of the image has run so far, so the steps before need not be slowed down.
    if (guest.ceilings !== undefined) await vm.limitDisks(guest.ceilings);
    await start.changes?.attach(vm, await vm.forwardedPorts(probePorts(guest)));
    if (start.isGated === true) await closeGate(connection);
    if (volumes.length === 0) return startGuest(connection, guest);
    // A later tmpfs would hide the volumes inside it.
    const { tmpfs, ...options } = guest.options ?? {};
    await mountTmpfs(connection, { tmpfs, container: options.container });
    await mountVolumes(connection, volumes, await park(), guest);
    return startGuest(connection, { ...guest, options });
  }
  async function startCommand() {
    await launched.prepare(connection, () =>
      awaitAgent(connection, vm.subnet, start, start.guest.options),
    );
    if (start.isBase === true) return;
    const toError = () => {
      const what = `the guest's command did not start within ${COMMAND_START_MS / 60_000} minutes`;
      const error = new AppError("guest_boot_failed", `${what}; ${quoteConsole(console.tail())}`);
      failed.abort(error);
      return error;
    };
    const limit = { clock, ms: COMMAND_START_MS, signal, toError };
    const { ended } = await withTimeLimit(mountAndStart(), limit);
    const isPrompt = idles(start.guest) && start.guest.command.length + start.guest.args.length > 0;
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
    failed.abort(await start.hypervisor.explain("guest_boot_failed", vm.dir, what, undefined));
  });
  const beside = { clock, signal, onStep: start.onStep, onOutput: (b: Buffer) => lines.write(b) };
  return {
    connection,
    commandStarted,
    park,
    signal,
    stop: () => (stopped = true),
    startBeside: async () =>
      start.guest.start === undefined
        ? () => undefined
        : startBeside(connection, start.guest, beside),
  };
}

/** Resolves when the guest has responded to its probe, or at once if it has none. */
export async function awaitProbe(
  { guest, clock, onStep }: Pick<TemplateStart, "guest" | "clock" | "onStep">,
  { connection, signal }: Pick<ReturnType<typeof followGuest>, "connection" | "signal">,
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
