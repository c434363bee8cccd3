/**
 * The only file that knows all drivers.
 *
 * Chooses the runtime driver of this host: the configured driver, otherwise QEMU if it can run,
 * otherwise root filesystems only. A host that has used QEMU keeps that driver even while QEMU is
 * missing, because no other driver can manage its guests or use their snapshots.
 */
import { access } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  OLD_QEMU,
  errorText,
  type Clock,
  type ComponentVersions,
  type ForeignSandboxes,
  type KvmDiagnosis,
  type Log,
  type NodeNetworkSource,
  type Random,
  type ReadManifest,
  type RuntimeDriver,
} from "../domain/index.ts";
import { removeDurably } from "../system/durable.ts";
import { LayeredDisks } from "./disk/layered-disks.ts";
import { assertExecutable } from "./exec/call.ts";
import { ExecDriver } from "./exec/driver.ts";
import type { DiskServer } from "./nbd/disk-server.ts";
import type { ProxyAddress } from "./network/node-rules.ts";
import { tryFindQemu } from "./qemu/host/hosts.ts";
import { openQemuDriver, type QemuDriverDeps } from "./qemu/driver.ts";
import { TRIAL_FILE } from "./qemu/host/trial.ts";
import { findVms } from "./qemu/process/vm-process.ts";
import { createRootfsDriver } from "./rootfs/driver.ts";
import type { CgroupMode } from "./vm/cgroups/cgroup-tree.ts";
import { findDriver, foldersIn } from "./vm/folders/sandbox-folders.ts";
import { endVm, findVmProcesses } from "./vm/folders/vm-folder.ts";
import { endProcess } from "../system/processes/process-id.ts";

export interface DriverOptions extends Pick<
  QemuDriverDeps,
  | "accelerator"
  | "allowedWeakIsolation"
  | "makeFileSystem"
  | "content"
  | "locks"
  | "workers"
  | "queues"
  | "keepsCaches"
> {
  readonly requested: "auto" | "qemu" | "rootfs" | "exec";
  /** Absolute path of the exec driver's executable, or blank. */
  readonly execDriver?: string;
  readonly guestDir: string;
  /** Of QEMU's guests. Default: only the host's. */
  readonly architectures?: readonly string[];
  /** Time limit for the trial guest of the qemu driver. */
  readonly trialMs: number;
  readonly kvmDevice?: string;
  /** Name of QEMU's CPU model for guests. */
  readonly cpu: string;
  /** Whether new guests can run virtual machines of their own. */
  readonly isNested?: boolean;
  /** What QEMU's guests may reach at most. Absent when the node denies nothing. */
  readonly nodeNetwork?: NodeNetworkSource;
  readonly proxy?: ProxyAddress;
  /** Whether the VMs of the qemu driver get cgroups; not by default. */
  readonly cgroups?: CgroupMode;
  /** The data directory, which also stores the result of QEMU's trial boot. */
  readonly stateDir: string;
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  /** Folder of the snapshots that builds keep. */
  readonly buildsDir?: string;
  /** The folders of the images of volumes and of their snapshots. */
  readonly volumeDirs?: readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Used for a snapshot's files, which are as large as the guests' memory. */
  readonly readManifest: ReadManifest;
  readonly layeredDisks: LayeredDisks;
  /** Serves root file systems that are not here as files. */
  readonly disks?: DiskServer;
  /** The driver and the versions that this node last reported. */
  readonly last?: { readonly driver: string; readonly versions: ComponentVersions };
  /** Whether templates or sandboxes on this node have snapshots made with that driver. */
  readonly hasSnapshotsBy?: (driver: RuntimeDriver["name"]) => Promise<boolean>;
}

export interface SelectedDriver {
  readonly driver: RuntimeDriver;
  /** Why this driver was chosen. The text may change after the driver is created. */
  readonly detail: () => string;
  /** Why the driver cannot be used at the moment. Undefined when it can. */
  readonly failure?: () => string | undefined;
  /** Why the driver waits for KVM. Undefined when it does not. */
  readonly kvmProblem?: () => string | undefined;
  /** Why guests do not run with KVM. Undefined when they do, or while that is not known. */
  readonly diagnoseKvm?: () => KvmDiagnosis | undefined;
  /** Calls the listener when a trial boot has ended, until the result is called. */
  readonly watchTrials?: (listener: () => void) => () => void;
}

/**
 * Checks what `createDriver` needs for the configured driver, without running anything of it.
 * @throws AppError driver_unavailable, driver_failed
 */
export async function assertDriver(
  options: Pick<
    DriverOptions,
    "requested" | "execDriver" | "guestDir" | "architectures" | "stateDir" | "sandboxesDir"
  >,
): Promise<void> {
  if (options.requested === "exec") await assertExecutable(options.execDriver ?? "");
  if (options.requested !== "qemu" || (await isNeeded(options))) return;
  const found = await tryFindQemu(options.guestDir, options.architectures?.[0]);
  if (found instanceof AppError) throw withoutQemu(found);
}

const withoutQemu = (cause: unknown): AppError =>
  new AppError("driver_unavailable", `the qemu driver cannot run: ${errorText(cause)}`, { cause });

/** @throws AppError driver_unavailable or driver_failed when the configured driver cannot run */
export async function createDriver(options: DriverOptions): Promise<SelectedDriver> {
  if (options.requested === "rootfs") {
    return { driver: createRootfsDriver(options), detail: () => "chosen by the configuration" };
  }
  if (options.requested === "exec") {
    const driver = await ExecDriver.open({ ...options, path: options.execDriver ?? "" });
    return { driver, detail: () => driver.detail(), failure: () => driver.failure() };
  }
  const [first, ...others] = options.architectures ?? [];
  const found = await tryFindQemu(options.guestDir, first);
  // A host that has QEMU installed is meant to run guests, so that an old version is a failure.
  const isOld =
    found instanceof AppError && options.requested === "auto" && found.meta["reason"] === OLD_QEMU;
  if (!(found instanceof AppError) || isOld || (await isNeeded(options))) {
    if (found instanceof AppError) {
      const why = errorText(found);
      options.log.error(
        "QEMU cannot be used: existing sandboxes are kept, but no new ones can be started",
        {
          why,
        },
      );
    }
    const { last } = options;
    const known = last?.driver === "qemu" ? { lastVersions: last.versions } : {};
    const further = await Promise.all(others.map((name) => tryFindQemu(options.guestDir, name)));
    return openQemuDriver({ ...options, ...known }, [found, ...further]);
  }
  const why = errorText(found);
  if (options.requested === "qemu") throw withoutQemu(found);
  options.log.warn("this host cannot run micro-VMs: using root filesystems only", { why });
  return { driver: createRootfsDriver(options), detail: () => why };
}

/**
 * Whether QEMU's driver is needed although QEMU is missing. That is the case if QEMU sandboxes
 * exist here. With `auto`, any trace of QEMU is enough: the host has used it, so it will probably
 * be back.
 */
async function isNeeded(
  options: Pick<DriverOptions, "requested" | "sandboxesDir" | "stateDir" | "hasSnapshotsBy">,
): Promise<boolean> {
  const { requested, sandboxesDir, stateDir, hasSnapshotsBy } = options;
  for (const name of await foldersIn(sandboxesDir)) {
    // An unreadable folder may belong to a QEMU sandbox.
    const driver = await findDriver(join(sandboxesDir, name)).catch(() => "qemu");
    if (!name.startsWith(".") && driver === "qemu") return true;
  }
  if (requested === "qemu") return false;
  const hasTried = await access(join(stateDir, TRIAL_FILE)).then(
    () => true,
    () => false,
  );
  return hasTried || (await hasSnapshotsBy?.("qemu")) === true;
}

/** Finds QEMU's processes without the program. */
const QEMU_PROCESSES = { find: findVms };

/** Ends the VMs that another daemon has left in the scratch folder, whatever its driver was. */
export async function endScratchVms(dir: string, clock: Clock): Promise<void> {
  for (const { id } of await findVms([dir])) await endProcess(id, clock);
}

/**
 * Handles sandboxes that were started by another driver than `own`. They are kept for that driver,
 * until a user removes them.
 */
export function createForeignSandboxes(deps: {
  readonly own: RuntimeDriver["name"];
  readonly sandboxesDir: string;
  readonly clock: Clock;
}): ForeignSandboxes {
  const { own, sandboxesDir, clock } = deps;
  return {
    async find(sandboxId) {
      const dir = join(sandboxesDir, sandboxId);
      const driver = await findDriver(dir);
      if (driver === undefined || driver === own) return undefined;
      const isAlive = driver !== "qemu" || (await findVmProcesses(QEMU_PROCESSES, dir)).length > 0;
      return { driver, isAlive };
    },
    async remove(sandboxId) {
      const dir = join(sandboxesDir, sandboxId);
      const driver = await findDriver(dir);
      if (driver === "qemu") await endVm(QEMU_PROCESSES, dir, clock);
      else if (driver !== undefined && driver !== "rootfs") {
        const what = `sandbox ${sandboxId} can only be stopped by the ${driver} driver that started it`;
        throw new AppError("driver_unavailable", `${what}: restart the daemon with that driver`);
      }
      await removeDurably(dir);
    },
  };
}

export { findInstalledQemu } from "./qemu/host/installed-programs.ts";
export { findOutdatedGuests } from "./qemu/host/outdated-guests.ts";
export { readQemuLog } from "./qemu/process/qemu-log.ts";
export { VM_MARK, findVms } from "./qemu/process/vm-process.ts";
