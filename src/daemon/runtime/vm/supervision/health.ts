/**
 * Checks the health of a sandbox's guest through its hypervisor, which may be slow or not respond
 * at all. Resumes a suspended guest if the cause can be repaired here.
 */
import { errorText } from "../../../../domain/index.ts";
import type { PortMap, Vm } from "../hypervisor.ts";

/** A hypervisor that takes longer is busy, stopped or hung. The next check tries again. */
export const RESPONSE_MS = 2_000;

const MIN_INTERVAL_MS = 15_000;
/** Longer than the period of the clock checks, whose responses then replace these checks. */
const MAX_INTERVAL_MS = 40_000;
/** Each check wakes a process and the daemon. */
const CHECKS_PER_SECOND = 5;

/** The time between checks of a healthy sandbox. Other sandboxes are checked at each list. */
export const checkIntervalMs = (sandboxes: number): number =>
  Math.min(Math.max((sandboxes * 1_000) / CHECKS_PER_SECOND, MIN_INTERVAL_MS), MAX_INTERVAL_MS);

export interface Health {
  /** Describes the problem. Undefined when the guest is running. */
  readonly note: string | undefined;
  /** Why the guest was suspended, if this check resumed it. */
  readonly repaired?: string;
}

/**
 * @param sandbox.mayBeInterrupted whether a snapshot or a rollback may have left it suspended
 * @throws AppError driver_unavailable when the hypervisor does not respond in time
 */
export async function checkHealth(
  vm: Vm,
  hypervisor: string,
  { ports, mayBeInterrupted }: { readonly ports: PortMap; readonly mayBeInterrupted: boolean },
): Promise<Health> {
  const { state, detail } = await vm.status(RESPONSE_MS);
  if (state === "running") return { note: undefined };
  if (state === "disk_full") {
    await vm.retryWrites(RESPONSE_MS);
    const isRunning = (await vm.status(RESPONSE_MS)).state === "running";
    if (isRunning) return { note: undefined, repaired: "its disk was full" };
    return { note: "its guest is paused: the host's disk is full" };
  }
  if (!mayBeInterrupted || state !== "suspended") {
    return { note: `its guest is paused: ${hypervisor} reports ${detail}` };
  }
  try {
    await vm.addPorts(ports);
    await vm.resume(RESPONSE_MS);
  } catch (error) {
    return { note: `its guest was left paused and cannot be resumed: ${errorText(error)}` };
  }
  return { note: undefined, repaired: "a snapshot or a rollback was interrupted" };
}
