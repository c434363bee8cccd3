/** Keeps the `diskBytes` of many sandboxes current. */
import { type ChangeMirror, hasProcess } from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** For more running sandboxes, one call for all of the node's costs less than a call for each. */
const MAX_SINGLE_CALLS = 8;

/** Measures the disks that may have changed. */
export async function measureDisks(
  { driver: { disks } }: Pick<SandboxContext, "driver">,
  sandboxes: readonly Sandbox[],
  mirror: ChangeMirror<number>,
): Promise<void> {
  const due = sandboxes
    .filter(({ state }) => state.kind !== "starting")
    .filter(({ info, readings }) => hasProcess(info) || readings.isDiskMeasured !== true)
    .map((sandbox) => ({ sandbox, before: sandbox.readings }));
  const isBatched = disks !== undefined && due.length > MAX_SINGLE_CALLS;
  const sizes = isBatched ? await mirror.read(disks.takeSizeChanges) : undefined;
  for (const { sandbox, before } of due) {
    const bytes = sizes?.get(sandbox.id);
    if (bytes === undefined) await sandbox.measureDisk();
    else sandbox.noteDiskBytes(bytes, before);
  }
}
