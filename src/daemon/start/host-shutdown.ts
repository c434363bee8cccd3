/** Decides whether a daemon that is told to stop pauses its sandboxes first. */
import { unlink } from "node:fs/promises";
import { join } from "node:path";
import type { Clock, Log } from "../../domain/index.ts";
import { deferEnds, hasEndSignal } from "../../system/processes/end-signals.ts";
import { HOST_SHUTDOWN, toPauseRequest } from "../host/lifecycle.ts";
import type { ProcessId } from "../../system/processes/process-id.ts";
import { findVms } from "../../runtime/drivers.ts";
import type { Daemon } from "./daemon.ts";

/** Init signals one process after the other, and may begin with the daemon. */
const SIGNALLING_MS = 100;

interface ShutdownDeps {
  readonly daemon: Pick<Daemon, "pauseForShutdown">;
  readonly dataDir: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly onProgress: () => Promise<void>;
}

async function findSandboxVms({ dataDir, log }: ShutdownDeps): Promise<ProcessId[]> {
  const dir = join(dataDir, "sandboxes");
  const vms = await findVms([dir]).catch((err: unknown) => {
    log.warn("the VMs could not be listed", { err });
    return [];
  });
  // Warm VMs are in a hidden folder, and end at once.
  return vms.filter((vm) => !vm.dir.startsWith(`${dir}/.`)).map(({ id }) => id);
}

async function isAnySignalled(vms: readonly ProcessId[], clock: Clock): Promise<boolean> {
  const check = async () => (await Promise.all(vms.map(hasEndSignal))).includes(true);
  if (vms.length === 0) return false;
  if (await check()) return true;
  await clock.sleep(SIGNALLING_MS);
  return check();
}

/** Leaves the sandboxes running if only the daemon has got SIGTERM or SIGINT. */
export async function pauseBeforeExit(signal: string, deps: ShutdownDeps): Promise<void> {
  const { daemon, dataDir, clock, log, onProgress } = deps;
  const vms = await findSandboxVms(deps);
  if (signal !== HOST_SHUTDOWN) {
    if (!(await isAnySignalled(vms, clock))) return;
    log.info("the VMs are being ended too, so the sandboxes are paused");
  }
  const endDeferral = deferEnds(vms, clock);
  try {
    const hostStays = await unlink(toPauseRequest(dataDir, process.pid)).then(
      () => true,
      () => false,
    );
    await onProgress();
    await daemon.pauseForShutdown(() => void onProgress(), { hostStays });
  } finally {
    endDeferral();
  }
}
