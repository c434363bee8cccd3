/** Restores a sandbox from a snapshot, with a new process or with one that is already waiting. */
import { link, mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type {
  Clock,
  DriverSnapshot,
  DriverVolume,
  GuestNetwork,
  Random,
} from "../../../domain/index.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { ORIGIN_FILES, VM_FILES, type Accelerator } from "../qemu/command.ts";
import { greet, type Greeting } from "./initialization.ts";
import {
  endMachine,
  forwardedPorts,
  loadState,
  startMachine,
  type Machine,
  type PortMap,
} from "../qemu/machine.ts";
import type { SnapshotRecord } from "./snapshot.ts";
import type { Origin } from "./vm-folder.ts";
import type { Spawned } from "../qemu/vm-process.ts";

export interface RestoreDeps {
  readonly program: string;
  readonly accelerator: Accelerator;
  readonly clock: Clock;
  readonly random: Random;
  /** Called with the process as soon as it exists. */
  readonly onProcess: (spawned: Spawned) => void;
}

export interface Restored extends Greeting {
  readonly machine: Machine;
  readonly ports: PortMap;
  readonly origin: Origin;
  /** Milliseconds from the request until the guest's processors ran. */
  readonly runningMs: number;
}

export interface Request {
  /** The guest gets it as its host name. */
  readonly sandboxId: string;
  /** Monotonic time. */
  readonly began: number;
}

/** A process in its own folder that has not loaded the snapshot's state yet. */
export interface Waiting {
  readonly machine: Machine;
  readonly ports: PortMap;
  readonly origin: Origin;
}

async function start(
  deps: RestoreDeps,
  input: {
    snapshot: DriverSnapshot;
    record: SnapshotRecord;
    ports: readonly number[];
    isolated: boolean;
    rules: GuestNetwork | undefined;
    volumes?: readonly DriverVolume[];
  },
  dir: string,
): Promise<Machine> {
  const { snapshot, record } = input;
  const backing = { path: join(snapshot.dir, VM_FILES.disk), format: "qcow2" } as const;
  await writeOverlay(join(dir, VM_FILES.disk), record.diskBytes, backing);
  const machine = await startMachine(
    deps.program,
    {
      name: snapshot.templateId,
      accelerator: deps.accelerator,
      shape: record.shape,
      isolated: input.isolated,
      rules: input.rules,
      memory: { path: join(snapshot.dir, VM_FILES.memory), share: false },
      diskPath: VM_FILES.disk,
      below: [backing, { path: record.rootfsPath, format: "raw" }],
      guestPorts: input.ports,
      ...(input.volumes === undefined ? {} : { volumes: input.volumes }),
      start: "incoming",
    },
    dir,
    join(snapshot.dir, VM_FILES.state),
    deps.clock,
  );
  deps.onProcess(machine.process);
  return machine;
}

export type Input = Parameters<typeof start>[1];

/** Starts a process without port forwards, because another process still uses the ports. */
export const startBeside = (deps: RestoreDeps, input: Input, dir: string): Promise<Machine> =>
  start(deps, { ...input, ports: [] }, dir);

/**
 * Records what a sandbox was started from, and links the snapshot's files into its folder, because
 * another snapshot may replace them.
 */
export async function keepOrigin({ snapshot, record }: Input, dir: string): Promise<Origin> {
  const keep = (name: keyof typeof ORIGIN_FILES) =>
    link(join(snapshot.dir, VM_FILES[name]), join(dir, ORIGIN_FILES[name]));
  const links = [keep("memory"), keep("disk"), keep("state")];
  // After a failure the folder is removed, so none may be under way then.
  await Promise.allSettled(links);
  await Promise.all(links);
  const { diskBytes, rootfsPath } = record;
  return { ...record.shape, diskBytes, rootfsPath, versions: snapshot.versions };
}

/** @throws AppError guest_boot_failed */
export async function startWaiting(deps: RestoreDeps, input: Input, dir: string): Promise<Waiting> {
  await mkdir(dir, { recursive: true, mode: 0o750 });
  let machine: Machine | undefined;
  try {
    const origin = await keepOrigin(input, dir);
    machine = await start(deps, input, dir);
    return { machine, origin, ports: await forwardedPorts(machine.qmp, input.ports) };
  } catch (error) {
    if (machine !== undefined) await endMachine(machine, deps.clock);
    await rm(dir, { recursive: true, force: true });
    throw error;
  }
}

/** `dir` must exist and be empty. On failure the caller removes it. */
export async function restoreNew(
  deps: RestoreDeps,
  input: Input,
  dir: string,
  { sandboxId, began }: Request,
): Promise<Restored> {
  // Comes first, because among many running guests each step waits long for a processor.
  const origin = await keepOrigin(input, dir);
  const machine = await start(deps, input, dir);
  try {
    const greeting = greetFrom(deps, machine, input.snapshot, sandboxId);
    // Must be requested first: while QEMU loads the state in its main loop, it answers nothing.
    const ports = forwardedPorts(machine.qmp, input.ports);
    await Promise.all([ports, loadState(machine)]);
    const runningMs = deps.clock.monotonic() - began;
    return { machine, ports: await ports, origin, ...greeting, runningMs };
  } catch (error) {
    await endMachine(machine, deps.clock);
    throw error;
  }
}

/** Turns the waiting machine's folder into `dir`, which must not exist yet. */
export async function restoreWaiting(
  deps: RestoreDeps,
  waiting: Waiting,
  snapshot: DriverSnapshot,
  dir: string,
  { sandboxId, began }: Request,
): Promise<Restored> {
  try {
    await rename(waiting.machine.dir, dir);
    const machine = { ...waiting.machine, dir };
    const greeting = greetFrom(deps, machine, snapshot, sandboxId);
    await loadState(machine);
    const runningMs = deps.clock.monotonic() - began;
    return { ...waiting, machine, ...greeting, runningMs };
  } catch (error) {
    await endMachine(waiting.machine, deps.clock);
    await rm(waiting.machine.dir, { recursive: true, force: true });
    throw error;
  }
}

export const greetFrom = (
  deps: RestoreDeps,
  machine: Machine,
  { versions }: DriverSnapshot,
  sandboxId: string,
): Greeting => greet(machine, { sandboxId, agentVersion: versions.agent_version }, deps);
