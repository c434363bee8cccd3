/**
 * Repeats a boot, in a new VM, if it makes no progress or its kernel has measured its timer
 * wrongly.
 *
 * An emulated amd64 kernel measures its timer for 100 ms. If a busy host suspends the VM in that
 * time, the guest's sleeps take too long, or the kernel turns its only timer off. Every sandbox
 * from a snapshot of that guest would inherit the fault, and no kernel parameter sets the
 * frequency.
 */
import { AppError, type Clock, type Log, untilAborted } from "../../../domain/index.ts";
import { TIMER_MARK } from "../../guest/guest-init.ts";
import type { VmProcess } from "../hypervisor.ts";
import { awaitStall } from "./boot-progress.ts";
import { quoteConsole, readConsole } from "./console.ts";

export const MAX_BOOTS = 4;
export const STALL_MS = 30_000;
/** Ends a boot that stays busy for ever, as a manipulated disk could make it. */
const MAX_BOOT_MS = 15 * 60_000;

export interface BootRetryDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly onStep?: (step: string) => void;
  /** Describes the download that a VM's disk waits for. */
  readonly diskNote?: (pid: number) => string | undefined;
}

type BootingProcess = Pick<VmProcess, "id" | "console" | "exited">;

export interface BootAttempt {
  /** An earlier boot has hung, so the kernel should write all its messages to the console. */
  readonly isVerbose: boolean;
  /**
   * Waits for the part of the boot that may be repeated. No program of the image may run before
   * this resolves. Starts the console's stream, so other readers must be added in the same turn.
   * @throws AppError guest_boot_failed
   */
  watch<T>(process: BootingProcess, booted: Promise<T>): Promise<T>;
}

class Attempt implements BootAttempt {
  readonly #deps: BootRetryDeps;
  readonly #number: number;
  isVerbose: boolean;
  /** Set if another boot may succeed. */
  failure: AppError | undefined;

  constructor(deps: BootRetryDeps, number: number, isVerbose: boolean) {
    this.#deps = deps;
    this.#number = number;
    this.isVerbose = isVerbose;
  }

  async watch<T>(process: BootingProcess, booted: Promise<T>): Promise<T> {
    const { clock, signal, diskNote } = this.#deps;
    const { pid } = process.id;
    const [failed, ended] = [new AbortController(), new AbortController()];
    const fail = (what: string, { mayRepeat = true } = {}) => {
      const console_tail = console.tail();
      const text = `${what} (boot ${this.#number} of ${MAX_BOOTS}); ${quoteConsole(console_tail)}`;
      const error = new AppError("guest_boot_failed", text, { meta: { console_tail } });
      if (mayRepeat) repeatable = error;
      failed.abort(error);
    };
    let repeatable: AppError | undefined;
    const console = readConsole(process.console, (line) => {
      // After the boot, the image's programs could write the mark as well.
      if (ended.signal.aborted || !line.includes(TIMER_MARK)) return;
      if (this.#number < MAX_BOOTS) fail("the guest's timer is wrong");
      // The last boot continues with the timer that it has.
      else process.console.write("\n");
    });
    const timer = clock.after(MAX_BOOT_MS, () =>
      fail(`the guest did not boot within ${MAX_BOOT_MS / 60_000} minutes`, { mayRepeat: false }),
    );
    const stop = () => {
      timer.cancel();
      ended.abort();
    };
    void process.exited.then(stop);
    const watch = { pid, limitMs: STALL_MS, clock, signal: ended.signal };
    awaitStall(watch, () => diskNote?.(pid) !== undefined).then(
      () => {
        this.isVerbose = true;
        fail(`the guest's boot made no progress for ${STALL_MS / 1_000} s`);
      },
      () => undefined,
    );
    try {
      return await untilAborted(untilAborted(booted, failed.signal), signal);
    } catch (error) {
      if (error === repeatable) this.failure = repeatable;
      throw error;
    } finally {
      stop();
    }
  }
}

/**
 * @param boot must leave nothing behind when it fails
 * @throws the error of the last boot
 */
export async function retryBoot<T>(
  deps: BootRetryDeps,
  boot: (attempt: BootAttempt) => Promise<T>,
): Promise<T> {
  for (let number = 1, isVerbose = false; ; number++) {
    const attempt: Attempt = new Attempt(deps, number, isVerbose);
    try {
      return await boot(attempt);
    } catch (error) {
      if (attempt.failure === undefined || number === MAX_BOOTS) throw error;
      deps.signal.throwIfAborted();
      const reason = attempt.failure.message;
      deps.log.info("a guest is booted again", { reason });
      deps.onStep?.(`booting again: ${reason}`);
      isVerbose = attempt.isVerbose;
    }
  }
}
