/**
 * Resumes a paused sandbox: a new VM loads its state in a folder beside its own, the two folders
 * are swapped, and the guest continues. Until then a failure leaves the sandbox paused.
 */
import { networkOf } from "./network.ts";
import { link, mkdir, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { DriverSandbox, GuestSpec } from "../../../domain/index.ts";
import type { Greeting } from "../vm/initialization.ts";
import {
  endMachine,
  forwardedPorts,
  readState,
  withQemuLog,
  type Machine,
  type PortMap,
} from "./machine.ts";
import { PAUSED } from "./paused-folder.ts";
import type { Qmp } from "./qmp.ts";
import { volumesFrom } from "../vm/data-paths.ts";
import { greetFrom, keepOrigin, startBeside, type RestoreDeps } from "../vm/restore.ts";
import { swapFolders, type Dirs } from "../vm/rollback.ts";
import { writeVmRecord, type Origin, type VmRecord } from "../vm/vm-folder.ts";

export interface Resume {
  readonly deps: RestoreDeps;
  readonly record: VmRecord & { readonly origin: Origin };
  readonly guest: GuestSpec;
  readonly dirs: Dirs;
  readonly signal: AbortSignal;
  /** Called just before the folders are swapped. The returned function is called afterwards. */
  readonly onSwitch: (sandbox: DriverSandbox) => () => void;
}

export interface Resumed extends Greeting {
  readonly machine: Machine;
  readonly sandbox: DriverSandbox;
}

/** @throws AppError restore_failed, or the signal's reason; the sandbox is still paused then */
export async function resumeGuest(resume: Resume): Promise<Resumed> {
  const { deps, record, guest, dirs, signal } = resume;
  const { templateId, sandboxId, snapshotId } = record.sandbox;
  const { diskBytes, rootfsPath, versions, ...shape } = record.origin;
  const began = deps.clock.monotonic();
  const snapshot = {
    templateId,
    driver: "qemu",
    dir: join(dirs.own, PAUSED),
    versions,
    bytes: 0,
    timings: {},
    ...(snapshotId === undefined ? {} : { snapshotId }),
  };
  const input = {
    snapshot,
    record: { shape, diskBytes, rootfsPath },
    ports: [],
    ...networkOf(guest),
    volumes: volumesFrom(dirs.own, record.sandbox.volumes),
  };
  for (const dir of [dirs.next, dirs.gone]) await rm(dir, { recursive: true, force: true });
  let machine: Machine | undefined;
  try {
    await mkdir(dirs.next, { mode: 0o750 });
    await keepLog(dirs);
    signal.throwIfAborted();
    machine = await startBeside(deps, input, dirs.next);
    const greeting = greetFrom(deps, machine, snapshot, sandboxId);
    await readState(machine);
    signal.throwIfAborted();
    const ports = await takePorts(machine.qmp, record.sandbox.ports, guest.exposedPorts);
    const { pid: _before, ...rest } = record.sandbox;
    const { id } = machine.process;
    const origin = await keepOrigin(input, dirs.next);
    const sandbox = { ...rest, pid: id.pid, ports, timings: {} };
    await writeVmRecord(dirs.next, { process: id, sandbox, origin });
    await continueIn(resume, machine, sandbox);
    const running_ms = Math.round((deps.clock.monotonic() - began) * 10) / 10;
    const running = { ...machine, dir: dirs.own };
    return { machine: running, sandbox: { ...sandbox, timings: { running_ms } }, ...greeting };
  } catch (cause) {
    if (machine !== undefined) await endMachine(machine, deps.clock);
    const what = `sandbox ${sandboxId} could not be resumed, and is still paused`;
    const error = await withQemuLog("restore_failed", dirs.next, what, cause);
    await rm(dirs.next, { recursive: true, force: true });
    if (signal.aborted) throw signal.reason;
    throw error;
  }
}

/** Makes the new VM's folder the sandbox's, and lets the guest run, or undoes the first. */
async function continueIn(
  { dirs, onSwitch }: Resume,
  { qmp }: Machine,
  sandbox: DriverSandbox,
): Promise<void> {
  const switched = onSwitch(sandbox);
  try {
    await swapFolders(dirs);
    try {
      await qmp.execute("cont");
    } catch (error) {
      await rename(dirs.own, dirs.next);
      await rename(dirs.gone, dirs.own);
      throw error;
    }
  } finally {
    switched();
  }
}

async function keepLog({ own, next }: Dirs): Promise<void> {
  for (const name of await readdir(own)) {
    if (/^command-\d+\.log$/.test(name)) await link(join(own, name), join(next, name));
  }
}

/** Forwards the guest's ports from those that the host had for them, or else from free ones. */
async function takePorts(
  qmp: Qmp,
  former: PortMap,
  guestPorts: readonly number[],
): Promise<PortMap> {
  for (const guest of guestPorts) {
    const { host = "127.0.0.1", port = 0 } = former[guest] ?? {};
    const forward = (from: number) => qmp.monitor(`hostfwd_add net tcp:${host}:${from}-:${guest}`);
    // The monitor prints something only on failure.
    if ((await forward(port)) !== "") await forward(0);
  }
  return forwardedPorts(qmp, guestPorts);
}
