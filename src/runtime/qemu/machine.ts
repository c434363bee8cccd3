/** Starts QEMU in a VM's folder, and loads and saves the state of devices. */
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { open, readFile, writeFile, rm, type FileHandle } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import {
  AppError,
  DamagedFile,
  explainFailure,
  isAppError,
  type Clock,
  type SandboxLimits,
} from "../../domain/index.ts";
import { connectUnix } from "../agent/unix-socket.ts";
import type { DiskServer } from "../nbd/disk-server.ts";
import type { VmCgroup } from "../vm/cgroups/cgroups.ts";
import type { SaveHold, VmProcess } from "../vm/hypervisor.ts";
import { endProcess } from "../../system/processes/process-id.ts";
import { toAccess } from "./process/access.ts";
import { VM_FDS, VM_FILES, vmArguments, type VmOptions } from "./command.ts";
import { limitDisks } from "./drives/disk-limits.ts";
import { writeFirmware } from "./firmware.ts";
import { withFilter } from "./network/network.ts";
import { passConnection } from "./process/pass-file.ts";
import { Qmp } from "./qmp.ts";
import type { Access } from "./process/launcher.ts";
import { assertReadOnly } from "./process/shared-files.ts";
import { suspendGuest } from "./suspend.ts";
import { readQemuLog } from "./process/qemu-log.ts";
import { spawnVm, type Spawned } from "./process/vm-process.ts";
import { needsUnusedDevices } from "../old-guests/index.ts";

/** Limit for saving or loading the devices' state. */
const MIGRATE_TIMEOUT_MS = 60_000;
/**
 * Limit for QEMU's first response. QEMU loads its libraries and builds the machine before that,
 * which on a slow or busy host takes longer than any command may.
 */
const START_TIMEOUT_MS = 60_000;

export interface Machine {
  readonly dir: string;
  readonly process: VmProcess;
  readonly qmp: Qmp;
  /** The files that the process may use, without its own copy of the firmware, which is deleted. */
  readonly access: Access;
}

export interface MachineOptions extends VmOptions {
  readonly cgroup: VmCgroup | undefined;
  readonly limits?: SandboxLimits | undefined;
  /** Serves a root file system that is `onDemand`. */
  readonly disks?: Pick<DiskServer, "attach" | "expect"> | undefined;
}

/** Creates an error that includes QEMU's own output, which explains more than a closed socket. */
export async function withQemuLog(
  code: "guest_boot_failed" | "restore_failed" | "snapshot_failed",
  dir: string,
  what: string,
  cause: unknown,
): Promise<AppError> {
  if (isAppError(cause, "snapshot_incompatible"))
    return new AppError(code, `${what}: ${cause.message}`);
  const { errors, refusals } = await readQemuLog(dir);
  const output = [...errors, ...refusals].join("\n").trim().slice(-2_000);
  if (output === "") return explainFailure(code, what, cause);
  return explainFailure(code, what, new Error(output, { cause }), { qemu: output });
}

/**
 * Starts QEMU in `dir`, which contains the disk.
 * @param statePath the state file, for a restore
 * @throws AppError guest_boot_failed with QEMU's own output
 */
export async function startMachine(
  program: string,
  vm: MachineOptions,
  dir: string,
  statePath: string | undefined,
  clock: Clock,
  signal?: AbortSignal,
): Promise<Machine> {
  let state: FileHandle | undefined;
  let started: Spawned | undefined;
  try {
    if (statePath !== undefined) state = await open(statePath, "r");
    // QEMU may not create the file, but gives it its size.
    if (vm.memory?.share === true) await writeFile(join(dir, vm.memory.path), "", { mode: 0o600 });
    const { firmware } = VM_FILES;
    const hasFirmware = state !== undefined && (await writeFirmware(state, join(dir, firmware)));
    const options = {
      ...vm,
      ...(hasFirmware && { firmware }),
      keepsUnusedDevices: statePath !== undefined && needsUnusedDevices(await readFile(statePath)),
    };
    const access = toAccess(options, statePath);
    started = await spawnVm({
      command: [program, vmArguments(options)],
      cwd: dir,
      access,
      cgroup: vm.cgroup,
      withHelpers: (command) => withFilter(command, dir, vm),
      subnet: vm.subnet,
      stateFd: state?.fd,
    });
    const qmp = new Qmp(started.qmp, clock);
    const digest = vm.rootfs?.onDemand;
    if (digest !== undefined) await vm.disks?.attach(started.id, digest);
    if (vm.changesRootfs === true) vm.disks?.expect(started.id);
    const limit = { timeoutMs: START_TIMEOUT_MS, ...(signal !== undefined && { signal }) };
    // Memory shared with its file is then not part of the state.
    const capabilities = ["x-ignore-shared", "events"].map((capability) => ({
      capability,
      state: true,
    }));
    await Promise.all([
      qmp.execute("qmp_capabilities", {}, limit),
      qmp.execute("migrate-set-capabilities", { capabilities }, limit),
    ]);
    // QEMU responds only when it has opened its files. A restored VM is checked while it loads.
    if (state === undefined) await assertReadOnly(started.id.pid, dir, access);
    await Promise.all([limitDisks(qmp, vm.limits), hasFirmware && rm(join(dir, firmware))]);
    const agent = await connectUnix(join(dir, VM_FILES.agent), { largeReads: true });
    return { dir, process: { ...started, agent }, qmp, access: toAccess(vm, statePath) };
  } catch (cause) {
    vm.cgroup?.release();
    if (started !== undefined) await endProcess(started.id, clock);
    if (signal?.aborted === true) throw signal.reason;
    throw await withQemuLog("guest_boot_failed", dir, "QEMU did not start", cause);
  } finally {
    await state?.close();
  }
}

/** Ends the process, and closes its channels. */
export async function killMachine(
  { process, qmp }: Pick<Machine, "process" | "qmp">,
  clock: Clock,
): Promise<void> {
  await endProcess(process.id, clock);
  qmp.close();
  process.agent.destroy();
  process.console.destroy();
}

/**
 * Loads the state and leaves the processors paused.
 * @throws DamagedFile when the state does not fit this machine
 */
export async function readState(qmp: Qmp): Promise<void> {
  const loaded = migrationEnd(qmp, { timeoutMs: MIGRATE_TIMEOUT_MS });
  const read = (uri: string) => qmp.execute("migrate-incoming", { uri });
  // QEMU reads files by name since 8.2, and no longer by descriptor since 11. This is the order in
  // which a refusal allows another attempt.
  await read(`file:/proc/self/fd/${VM_FDS.state}`).catch(() => read(`fd:${VM_FDS.state}`));
  // QEMU exits when it refuses a state, and may not report that first.
  const isLoaded = await loaded.catch((error: unknown) => {
    if (qmp.closed.aborted) return false;
    throw error;
  });
  if (!isLoaded)
    throw new DamagedFile(
      VM_FILES.state,
      "was not loaded: it may not fit this QEMU, or it or the file memory is damaged",
    );
}

/**
 * Waits for the end of a migration in either direction. Resolves true if it succeeded. Call this
 * before the migration starts.
 */
function migrationEnd(
  qmp: Qmp,
  options: { timeoutMs: number; signal?: AbortSignal },
): Promise<boolean> {
  const ended = qmp
    .waitFor(
      ({ event, data }) =>
        event === "MIGRATION" && (data["status"] === "completed" || data["status"] === "failed"),
      options,
    )
    .then(({ data }) => data["status"] === "completed");
  // Its failure matters only where it is awaited, because the command before it may fail first.
  ended.catch(() => undefined);
  return ended;
}

/**
 * Stops the guest and writes its devices' state to the state file. The memory is already in its own
 * file, because the guest shares it. The processors stay paused.
 * @throws AppError snapshot_failed
 */
export async function saveState(
  qmp: Qmp,
  dir: string,
  hold: SaveHold,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const options = { timeoutMs: MIGRATE_TIMEOUT_MS, signal };
  let receiver: StateReceiver | undefined;
  try {
    await suspendGuest(qmp, clock, hold);
    const saved = migrationEnd(qmp, options);
    receiver = await receiveState(dir);
    const passed = { dir, socket: VM_FILES.incoming, fdname: "state" };
    await passConnection(qmp, passed, clock, async (second) => {
      await second.execute("migrate", { uri: "fd:state" });
      if (!(await saved)) throw new Error("QEMU's migration failed");
    });
    await receiver.written;
  } catch (cause) {
    if (signal.aborted) throw signal.reason;
    if (isAppError(cause, "snapshot_failed")) throw cause;
    throw await withQemuLog(
      "snapshot_failed",
      dir,
      "the devices' state could not be written",
      cause,
    );
  } finally {
    receiver?.close();
  }
}

interface StateReceiver {
  readonly written: Promise<void>;
  close(): void;
}

/**
 * Writes the state from a socket in the VM's folder to the state file. QEMU cannot do it: it may
 * not start a helper program, and this version cannot write to a file itself.
 */
async function receiveState(dir: string): Promise<StateReceiver> {
  // Opening the folder allows a short socket path through its descriptor.
  const folder = await open(dir);
  const server = createServer();
  const written = new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    server.once("connection", (socket) => {
      pipeline(socket, createWriteStream(join(dir, VM_FILES.state), { mode: 0o600 })).then(
        resolve,
        reject,
      );
    });
  });
  written.catch(() => undefined);
  server.listen({ path: `/proc/self/fd/${folder.fd}/${VM_FILES.incoming}` });
  await once(server, "listening");
  const close = () => {
    server.close(() => void folder.close());
  };
  return { written, close };
}
