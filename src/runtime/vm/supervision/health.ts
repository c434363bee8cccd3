/**
 * Checks the health of a sandbox's guest through its hypervisor, which may be slow or not respond
 * at all. Resumes a suspended guest if the cause can be repaired here.
 */
import PQueue from "p-queue";
import {
  errorText,
  findFileProblem,
  withTimeLimit,
  FROZEN_NOTE,
  type AppError,
} from "../../../domain/index.ts";
import type { Living } from "../folders/sandbox-index.ts";
import type { VmRecord } from "../folders/vm-folder.ts";
import { DISK_FULL_NOTE, type PortMap, type Vm, type VmDeps } from "../hypervisor.ts";
import { hasEndSignal } from "../../../system/processes/end-signals.ts";
import { isAlive } from "../../../system/processes/process-id.ts";
import { FrozenMarks } from "../folders/frozen-mark.ts";

/** A hypervisor that takes longer is busy, stopped or hung. The next check tries again. */
export const RESPONSE_MS = 2_000;
/** An operation has no next try, and must not fail only because the host is busy. */
export const OPERATION_RESPONSE_MS = 10_000;

const MIN_INTERVAL_MS = 15_000;
/** Longer than the period of the clock checks, whose responses then replace these checks. */
const MAX_INTERVAL_MS = 40_000;
/** Each check wakes a process and the daemon. */
const CHECKS_PER_SECOND = 5;
/** Maximum number of concurrent checks, each of which needs a socket and descriptors. */
const MAX_CHECKS = 32;
/** `list` waits no longer than this for responses. The checks continue. */
const LIST_MS = 3_000;

/** The time between checks of a healthy sandbox. Other sandboxes are checked at each list. */
const checkIntervalMs = (sandboxes: number): number =>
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
async function checkHealth(
  vm: Vm,
  hypervisor: string,
  { ports, mayBeInterrupted }: { readonly ports: PortMap; readonly mayBeInterrupted: boolean },
  responseMs: number,
): Promise<Health> {
  const { state, detail } = await vm.status(responseMs);
  if (state === "running") return { note: undefined };
  if (state === "disk_full") {
    await vm.retryWrites(RESPONSE_MS);
    const isRunning = (await vm.status(RESPONSE_MS)).state === "running";
    if (isRunning) return { note: undefined, repaired: "its disk was full" };
    return { note: DISK_FULL_NOTE };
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

interface Check extends Health {
  readonly at: number;
}

interface Checked {
  folder(sandboxId: string): string;
  get(sandboxId: string): { readonly pid: number } | undefined;
  isBusy(sandboxId: string): boolean;
  withVm<T>(sandboxId: string, use: (vm: Vm) => Promise<T>): Promise<T>;
}

/** Checks running sandboxes when that is due, and keeps the results. */
export class HealthChecks {
  readonly frozenMarks = new FrozenMarks();
  readonly #frozenIds = new Set<string>();
  /** The guests that wait for disk space. */
  readonly #waits = new Map<string, { readonly pid: number; readonly reason: AppError }>();
  readonly #deps: VmDeps;
  readonly #sandboxes: Checked;
  /** Result of the latest check of each sandbox. */
  readonly #checks = new Map<string, Check>();
  readonly #checking = new Map<string, Promise<void>>();
  readonly #checkQueue = new PQueue({ concurrency: MAX_CHECKS });
  /**
   * The sandboxes that were seen running after their last operation. If such a guest is suspended,
   * no interrupted operation is the cause.
   */
  readonly #settledIds = new Set<string>();

  constructor(deps: VmDeps, sandboxes: Checked) {
    this.#deps = deps;
    this.#sandboxes = sandboxes;
  }

  /** The note of a sandbox whose hypervisor could not be reached. */
  describeSilence(error: unknown): string {
    const problem = findFileProblem(error);
    const note = `its ${this.#deps.hypervisor.label} does not respond`;
    return problem === undefined ? note : `${note}: ${problem}`;
  }

  /** The check that is under way, if any. */
  pending = (sandboxId: string): Promise<void> | undefined => this.#checking.get(sandboxId);

  /** As of the last check. */
  isFrozen = (sandboxId: string): boolean => this.#frozenIds.has(sandboxId);

  /** Why the guest waits for disk space, if it does. */
  findWait(sandboxId: string): AppError | undefined {
    const wait = this.#waits.get(sandboxId);
    return wait?.pid === this.#sandboxes.get(sandboxId)?.pid ? wait?.reason : undefined;
  }

  /** The checks keep the guest suspended until `endWait`. */
  beginWait(sandboxId: string, pid: number, reason: AppError): void {
    this.#waits.set(sandboxId, { pid, reason });
  }

  endWait = (sandboxId: string): void => void this.#waits.delete(sandboxId);

  /** Whether the guest is frozen, or waits for disk space. */
  isKeptSuspended = (sandboxId: string): boolean =>
    this.isFrozen(sandboxId) || this.findWait(sandboxId) !== undefined;

  /** Forces a new check at the next list. */
  expire = (sandboxId: string): void => void this.#checks.delete(sandboxId);

  /** The next check resumes the guest if the operation has left it suspended. */
  beginOperation = (sandboxId: string): void => void this.#settledIds.delete(sandboxId);

  forget(sandboxId: string): void {
    this.#waits.delete(sandboxId);
    this.#frozenIds.delete(sandboxId);
    this.#checks.delete(sandboxId);
    this.#settledIds.delete(sandboxId);
  }

  note(sandboxId: string): string | undefined {
    const check = this.#checks.get(sandboxId);
    if (check !== undefined) return check.note;
    if (this.isFrozen(sandboxId)) return FROZEN_NOTE;
    if (!this.#checking.has(sandboxId)) return undefined;
    return `its ${this.#deps.hypervisor.label} has not responded yet`;
  }

  record(sandboxId: string, health: Health): void {
    this.#checks.set(sandboxId, { ...health, at: this.#deps.clock.monotonic() });
    if (health.note === undefined) this.#settledIds.add(sandboxId);
  }

  /**
   * Postpones the next check of a sandbox whose guest has responded. A sandbox with a known
   * problem or a reported suspension is still checked at the next list.
   */
  confirmRunning(sandboxId: string): void {
    const last = this.#checks.get(sandboxId);
    if (last !== undefined && last.note === undefined) {
      this.#checks.set(sandboxId, { ...last, at: this.#deps.clock.monotonic() });
    }
  }

  async checkAll(living: readonly Living[]): Promise<void> {
    const now = this.#deps.clock.monotonic();
    const intervalMs = checkIntervalMs(living.length);
    for (const { record } of living) {
      if (record === undefined) continue;
      const { sandboxId } = record.sandbox;
      const last = this.#checks.get(sandboxId);
      const isFresh = last?.note === undefined && now - (last?.at ?? -Infinity) < intervalMs;
      // An operation may have paused the sandbox on purpose.
      if (isFresh || this.#sandboxes.isBusy(sandboxId) || this.#checking.has(sandboxId)) continue;
      const checking = this.#checkQueue
        .add(() => this.#check(record))
        .finally(() => this.#checking.delete(sandboxId));
      this.#checking.set(sandboxId, checking);
    }
    const checks = Promise.all(this.#checking.values());
    await withTimeLimit(checks, { clock: this.#deps.clock, ms: LIST_MS });
  }

  async #check(record: VmRecord): Promise<void> {
    const { sandboxId } = record.sandbox;
    const before = this.#checks.get(sandboxId)?.note;
    let health: Health;
    try {
      health = await this.#sandboxes.withVm(sandboxId, (vm) => this.examine(record, vm));
    } catch (error) {
      // The sandbox may have been stopped while this check waited for its turn.
      if (!(await isAlive(record.process).catch(() => true))) return;
      health = { note: this.describeSilence(error) };
      if (before !== health.note) {
        const what = `a sandbox's ${this.#deps.hypervisor.label} does not respond`;
        this.#deps.log.warn(what, { sandbox_id: sandboxId, err: error });
      }
    }
    this.record(sandboxId, health);
  }

  async examine({ sandbox, process }: VmRecord, vm: Vm, responseMs = RESPONSE_MS): Promise<Health> {
    const { sandboxId, ports } = sandbox;
    const isFrozen = await this.frozenMarks.has(this.#sandboxes.folder(sandboxId), process);
    const note = isFrozen ? FROZEN_NOTE : this.findWait(sandboxId)?.message;
    if (!isFrozen) this.#frozenIds.delete(sandboxId);
    if (note !== undefined) {
      // The VM is about to end, and only a running guest can flush.
      if (await hasEndSignal(process)) await vm.resume(responseMs);
      else if (
        (await vm.status(responseMs)).state === "running" ||
        (isFrozen && !this.isFrozen(sandboxId))
      ) {
        await vm.suspend();
        if (isFrozen) await vm.removePorts(ports);
      }
      if (isFrozen) this.#frozenIds.add(sandboxId);
      return { note };
    }
    const mayBeInterrupted = !this.#settledIds.has(sandboxId);
    const health = await checkHealth(
      vm,
      this.#deps.hypervisor.label,
      { ports, mayBeInterrupted },
      responseMs,
    );
    const { repaired } = health;
    if (repaired !== undefined) {
      this.#deps.log.warn("a paused sandbox was resumed", { sandbox_id: sandboxId, why: repaired });
    }
    return health;
  }
}
