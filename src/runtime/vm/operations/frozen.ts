/** Freezes guests that cannot be saved. `HealthChecks` keeps a guest suspended while it has the mark. */
import type { DriverSandbox } from "../../../domain/index.ts";
import { readVmRecord, requireVmRecord } from "../folders/vm-folder.ts";
import { OPERATION_RESPONSE_MS } from "../supervision/health.ts";
import type { Thaw } from "../supervision/running.ts";
import type { Supervisor } from "../supervision/supervisor.ts";

/** See `RuntimeDriver.setFrozen`. Also takes a guest that has a note, such as for a full disk. */
export function setFrozen(
  vms: Supervisor,
  sandboxId: string,
  isFrozen: boolean,
  { opensPorts = true } = {},
): Promise<void> {
  const { running, clocks } = vms;
  const { health } = running;
  return running.withFolderLock(sandboxId, vms.until(undefined), async () => {
    await health.pending(sandboxId);
    const dir = running.folder(sandboxId);
    const record = await requireVmRecord(sandboxId, dir);
    await running.withVm(sandboxId, async (vm) => {
      if (isFrozen) await health.frozenMarks.add(dir, record.process);
      else {
        // The mark stays if another program has taken a port, so the call can be repeated.
        if (opensPorts) await vm.addPorts(record.sandbox.ports);
        await vm.resume(OPERATION_RESPONSE_MS);
        await health.frozenMarks.delete(dir, record.process);
        clocks.soon(sandboxId);
      }
      health.record(sandboxId, await health.examine(record, vm, OPERATION_RESPONSE_MS));
    });
  });
}

/** Returns what makes an operation accept a frozen or waiting guest, and leave it suspended. */
export const thawIfFrozen = ({ running }: Supervisor, sandboxId: string): Thaw | undefined =>
  running.health.isKeptSuspended(sandboxId) ? () => Promise.resolve() : undefined;

/** A failed pause resumes its guest, which must end neither a freeze nor a wait for space. */
export async function keepFrozen(
  vms: Supervisor,
  sandboxId: string,
  pausing: Promise<DriverSandbox>,
): Promise<DriverSandbox> {
  try {
    return await pausing;
  } catch (error) {
    if (vms.running.health.isFrozen(sandboxId))
      await setFrozen(vms, sandboxId, true).catch(() => undefined);
    else if (vms.running.health.findWait(sandboxId) !== undefined)
      await vms.disks.applyWait(sandboxId).catch(() => undefined);
    throw error;
  }
}

/** Call this before the removal of a frozen guest: only a running guest can flush its volumes. */
export async function resumeForVolumes(vms: Supervisor, sandboxId: string): Promise<void> {
  const { volumes = [] } = (await readVmRecord(vms.running.folder(sandboxId)))?.sandbox ?? {};
  if (volumes.every(({ readOnly }) => readOnly)) return;
  // Another program may have a port by now. A VM that does not respond must still be removable.
  await setFrozen(vms, sandboxId, false, { opensPorts: false }).catch((err: unknown) => {
    vms.deps.log.warn("a frozen guest could not be resumed to flush its volumes", {
      sandbox_id: sandboxId,
      err,
    });
  });
}
