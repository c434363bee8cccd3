/** What runs in a simulated guest that has an agent. Reports a command that must not have started. */
import { AppError, type DriverExit } from "../../../src/domain/index.ts";
import type { Machine, Vm } from "./machine.ts";

/** Plain data, because pauses, snapshots, forks and moves copy it. */
export interface GuestMemory {
  /** Differs for each boot, also between hosts. */
  readonly bootId: string;
  readonly runsTemplateCommand: boolean;
  /** The main command, from its launch until the guest has powered off. */
  command?: readonly string[];
  /** Present from the end of the last process until the guest has powered off. */
  exit?: DriverExit;
  addresses: readonly number[];
  /** The paths of the mounts that other guests serve. */
  readonly servedPaths: string[];
  /** The true time of the last command besides the main command, such as a health check. */
  probedAt?: number;
}

/** A main command names what it needs, so that its guest can check that at the launch. */
export interface Program {
  readonly paths: readonly string[];
  readonly networkCount: number;
  /** Without it, the command runs until it gets a signal. */
  readonly lastsMs?: number | undefined;
  /** Only SIGKILL ends the command. */
  readonly ignoresSignals?: boolean | undefined;
}

export const toCommand = (program: Program): string[] => ["program", JSON.stringify(program)];

export const readProgram = (command: readonly string[]) => JSON.parse(command[1] ?? "") as Program;

export const bootMemory = (machine: Machine, runsTemplateCommand: boolean): GuestMemory => ({
  bootId: `${machine.host.name}-${++machine.lastPid}`,
  runsTemplateCommand,
  addresses: [],
  servedPaths: [],
});

/** The real agent also accepts a second main command, so only the daemon can prevent that. */
export function launchCommand(machine: Machine, vm: Vm, command: readonly string[]): void {
  const { events, host, launches } = machine;
  const { sandboxId: id, volumes = [] } = vm.sandbox;
  const memory = vm.memory!;
  if (command[0] !== "program") throw new AppError("command_not_found");
  const { paths, networkCount, lastsMs } = readProgram(command);
  if (memory.command !== undefined) events.fail(`the command of ${id} runs twice in one boot`);
  const mounted = [...volumes.map(({ mountPath }) => mountPath), ...memory.servedPaths];
  for (const path of paths) {
    if (!mounted.includes(path)) events.fail(`the command of ${id} starts without ${path}`);
  }
  if (memory.addresses.length < networkCount)
    events.fail(`the command of ${id} starts without all its networks`);
  memory.command = command;
  launches.set(id, (launches.get(id) ?? 0) + 1);
  host.world.count("commands launched");
  if (lastsMs !== undefined) host.world.after(lastsMs, () => endGuest(machine, vm, 0));
}

/** Ends the guest's processes. The guest powers off a little later, also without a daemon. */
export function endGuest(machine: Machine, vm: Vm, exitCode: number): void {
  const { world } = machine.host;
  const isRunning = () => machine.vms.get(vm.sandbox.sandboxId) === vm;
  if (!isRunning()) return;
  const exit = (vm.memory!.exit ??= { reason: "exited", exitCode });
  world.after(world.chance.between(5, 60), () => {
    if (!isRunning()) return;
    machine.stopVm(vm, exit);
    machine.worker?.reportExit(vm);
  });
}
