/**
 * Chooses the runtime driver of this host: the configured one, otherwise QEMU if it can run,
 * otherwise root filesystems only. A host that has used QEMU keeps that driver even while QEMU is
 * missing, because no other driver can manage its guests or use their snapshots.
 */
import { access } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  errorText,
  type Clock,
  type ComponentVersions,
  type Log,
  type Random,
  type ReadManifest,
  type RuntimeDriver,
} from "../../domain/index.ts";
import { assertExecutable } from "./exec/call.ts";
import { ExecDriver } from "./exec/driver.ts";
import { QemuDriver } from "./vm/driver.ts";
import { findQemu } from "./qemu/host.ts";
import { TRIAL_FILE } from "./qemu/trial.ts";
import { createRootfsDriver } from "./rootfs/driver.ts";
import { foldersIn, starterOf } from "./vm/sandbox-folders.ts";

export interface DriverOptions {
  readonly requested: "auto" | "qemu" | "rootfs" | "exec";
  /** Absolute path of the exec driver's executable, or blank. */
  readonly execDriver?: string;
  readonly guestDir: string;
  /** Time limit for the trial guest of the qemu driver. */
  readonly trialMs: number;
  readonly kvmDevice?: string;
  /** Name of QEMU's CPU model for guests. */
  readonly cpu: string;
  /** The data directory, which also stores the result of QEMU's trial boot. */
  readonly stateDir: string;
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  /** Folder of the snapshots that builds keep. */
  readonly buildsDir?: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Used for a snapshot's files, which are as large as the guests' memory. */
  readonly readManifest: ReadManifest;
  /** The versions that this node last reported. */
  readonly lastVersions?: ComponentVersions;
  /** Whether templates or sandboxes on this node have snapshots made with that driver. */
  readonly hasSnapshotsOf?: (driver: RuntimeDriver["name"]) => Promise<boolean>;
}

export interface SelectedDriver {
  readonly driver: RuntimeDriver;
  /** Why this driver was chosen. The text may change after the driver is created. */
  readonly detail: () => string;
  /** Why the driver cannot be used at the moment. Undefined when it can. */
  readonly failure?: () => string | undefined;
}

/**
 * Checks what `createDriver` needs for the configured driver, without running anything of it.
 * @throws AppError driver_unavailable, driver_failed
 */
export async function assertDriver(
  options: Pick<
    DriverOptions,
    "requested" | "execDriver" | "guestDir" | "stateDir" | "sandboxesDir"
  >,
): Promise<void> {
  if (options.requested === "exec") await assertExecutable(options.execDriver ?? "");
  if (options.requested !== "qemu" || (await isNeeded(options))) return;
  await findQemu(options.guestDir).catch((cause: unknown) => {
    throw withoutQemu(cause);
  });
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
  const found = await findQemu(options.guestDir).catch((error: unknown) =>
    error instanceof AppError
      ? error
      : new AppError("driver_unavailable", undefined, { cause: error }),
  );
  if (!(found instanceof AppError) || (await isNeeded(options))) {
    if (found instanceof AppError) {
      const why = errorText(found);
      options.log.error(
        "QEMU is missing: existing sandboxes are kept, but no new ones can be started",
        {
          why,
        },
      );
    }
    const driver = new QemuDriver(options, found);
    return { driver, detail: () => driver.detail(), failure: () => driver.failure() };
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
  options: Pick<DriverOptions, "requested" | "sandboxesDir" | "stateDir" | "hasSnapshotsOf">,
): Promise<boolean> {
  const { requested, sandboxesDir, stateDir, hasSnapshotsOf } = options;
  for (const name of await foldersIn(sandboxesDir)) {
    // An unreadable folder may belong to a QEMU sandbox.
    const starter = await starterOf(sandboxesDir, name).catch(() => "qemu");
    if (!name.startsWith(".") && starter === "qemu") return true;
  }
  if (requested === "qemu") return false;
  const hasTried = await access(join(stateDir, TRIAL_FILE)).then(
    () => true,
    () => false,
  );
  return hasTried || (await hasSnapshotsOf?.("qemu")) === true;
}
