/**
 * Checks the state of a sandbox's guest by asking its QEMU, which may be slow or not answer at all.
 * Resumes a paused guest if the cause can be fixed here.
 */
import { errorText } from "../../../domain/index.ts";
import { addForwards, type PortMap } from "../qemu/machine.ts";
import type { Qmp } from "../qemu/qmp.ts";

/** A QEMU that takes longer is busy, stopped or hung. The next check asks again. */
export const ANSWER_MS = 2_000;
/** If the disk is still full, a resumed guest pauses again within this time. */
const RELAPSE_MS = 250;
/** States of a guest that a snapshot or a rollback has paused. */
const HELD = ["paused", "save-vm"];

export interface Condition {
  /** Describes the problem. Undefined when the guest is running. */
  readonly note: string | undefined;
  /** Why the guest was paused, if this check resumed it. */
  readonly mended?: string;
}

/**
 * @param isHeld whether a snapshot or a rollback may have left the guest paused
 * @throws AppError driver_unavailable when QEMU does not answer in time
 */
export async function lookAt(qmp: Qmp, ports: PortMap, isHeld: boolean): Promise<Condition> {
  const options = { timeoutMs: ANSWER_MS };
  const ask = async () =>
    (await qmp.execute("query-status", {}, options)) as { running: boolean; status: string };
  const { running, status } = await ask();
  if (running) return { note: undefined };
  if (status === "io-error") {
    const relapse = qmp.waitFor(({ event }) => event === "STOP", { timeoutMs: RELAPSE_MS });
    const settled = relapse.catch(() => undefined);
    // QEMU first repeats the failed writes.
    await qmp.execute("cont", {}, options);
    await settled;
    if ((await ask()).running) return { note: undefined, mended: "its disk was full" };
    return { note: "its guest is paused: the host's disk is full" };
  }
  if (!isHeld || !HELD.includes(status)) {
    return { note: `its guest is paused: QEMU reports ${status}` };
  }
  try {
    await addForwards(qmp, ports);
    await qmp.execute("cont", {}, options);
  } catch (error) {
    return { note: `its guest was left paused and cannot be resumed: ${errorText(error)}` };
  }
  return { note: undefined, mended: "a snapshot or a rollback was interrupted" };
}
