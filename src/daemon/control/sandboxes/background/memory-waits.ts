/** Continues the sandboxes that were paused for lack of memory, and holds their requests until then. */
import {
  AppError,
  INTERRUPTED,
  LIMITS,
  backoffMs,
  errorText,
  findRequiredBytes,
  isAppError,
  waitsForMemory,
  withTimeLimit,
  type MemoryWait,
} from "../../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../../system/work/work-queue.ts";
import type { SandboxContext } from "../context.ts";
import { wakeSandbox } from "../operations/resume.ts";
import type { Sandbox } from "../state/sandbox.ts";

/** Other programs free memory without an event. */
const CHECK_MS = 500;
/** A pause within this time after a resume shows that the guest did not have enough room. */
const RECENT_MS = 5 * 60_000;
/** Below the five minutes after which HTTP clients give up, so that they learn the reason. */
const REQUEST_MS = 4 * 60_000;
/** A disk or a network that comes late may fail the first attempts after a boot. */
const MAX_FAILED_RESTORES = 5;

/** Its times are monotonic. */
interface Waiting {
  readonly wait: MemoryWait;
  readonly since: number;
  /** Lets the waiting requests continue. */
  readonly listeners: Set<() => void>;
  failure?: { readonly error: unknown; readonly count: number; readonly retryAt: number };
}

export class MemoryWaits {
  readonly queue: WorkQueue;
  readonly #context: SandboxContext;
  /** The longest wait first. */
  readonly #waiting = new Map<Sandbox, Waiting>();
  readonly #ended = new WeakMap<Sandbox, { readonly wait: MemoryWait; readonly at: number }>();

  constructor(context: SandboxContext) {
    this.#context = context;
    this.queue = context.queues.create({
      name: "memory-waits",
      retry: { firstMs: CHECK_MS, maxMs: CHECK_MS },
      list: () => [""],
      run: () => this.#continueAll(),
    });
  }

  /** Call this after the sandboxes were recovered, and start `queue` when they can run. */
  follow(): void {
    this.#context.registry.follow((sandbox) => this.#update(sandbox));
  }

  /** Returns the sandbox's last wait, if that has ended a short time ago. */
  findRecent(sandbox: Sandbox): MemoryWait | undefined {
    const { wait, at = -Infinity } = this.#ended.get(sandbox) ?? {};
    return this.#context.clock.monotonic() - at < RECENT_MS ? wait : undefined;
  }

  holds = (sandbox: Sandbox): boolean =>
    sandbox.operation === "memory_pause" || this.#waiting.has(sandbox);

  /**
   * Resolves when the sandbox no longer waits. Takes no lock, so a pause or a move stays possible.
   * @throws AppError no_capacity when the time is over, or why its resume fails;
   *   sandbox_unavailable after a move; daemon_draining
   */
  async untilOver(sandbox: Sandbox, ms = REQUEST_MS): Promise<void> {
    const { clock, registry } = this.#context;
    if (sandbox.operation === "memory_pause") await sandbox.untilOperationEnds();
    const waiting = this.#waiting.get(sandbox);
    if (waiting === undefined) return;
    const what = `sandbox ${sandbox.id} waits for memory, and continues when there is room`;
    const toError = () =>
      isAppError(waiting.failure?.error)
        ? waiting.failure.error
        : new AppError("no_capacity", `${what}: ${sandbox.info.pause_reason ?? ""}`);
    const listen = (signal: AbortSignal) =>
      new Promise<void>((resolve) => {
        waiting.listeners.add(resolve);
        signal.addEventListener("abort", () => waiting.listeners.delete(resolve));
      });
    await withTimeLimit(listen, { clock, ms, signal: registry.closing, toError });
    if (sandbox.state.kind !== "left") return;
    const moved = `sandbox ${sandbox.id} has moved to node ${sandbox.state.to}: try again`;
    throw new AppError("sandbox_unavailable", moved, { meta: { reason: INTERRUPTED } });
  }

  #update(sandbox: Sandbox): void {
    const { clock } = this.#context;
    const { info, state } = sandbox;
    const waiting = this.#waiting.get(sandbox);
    const wait = waitsForMemory(info) ? info.memory_wait : undefined;
    if (wait !== undefined && waiting === undefined) {
      this.#waiting.set(sandbox, { wait, since: clock.monotonic(), listeners: new Set() });
      this.queue.addAfter(CHECK_MS);
    } else if (wait === undefined && waiting !== undefined) {
      this.#waiting.delete(sandbox);
      this.#ended.set(sandbox, { wait: waiting.wait, at: clock.monotonic() });
      for (const listener of waiting.listeners) listener();
    }
    // A boot gives the sandbox other programs.
    if (state.kind === "stopped") this.#ended.delete(sandbox);
    if ((wait ?? waiting) !== undefined) this.#claimMemory();
  }

  /** A guest that is being stopped runs only in order to end. */
  #findRequiredBytes = (sandbox: Sandbox, { wait, since }: Waiting): number =>
    sandbox.stops > 0
      ? LIMITS.sandboxMemoryBytes
      : findRequiredBytes(wait, this.#context.clock.monotonic() - since);

  #claimMemory(): void {
    let bytes = 0;
    for (const [sandbox, waiting] of this.#waiting)
      bytes += this.#findRequiredBytes(sandbox, waiting);
    this.#context.memory.setAwaitedBytes(bytes);
  }

  async #continueAll(): Promise<void> {
    for (const [sandbox, waiting] of [...this.#waiting])
      await this.#tryToContinue(sandbox, waiting);
    this.#claimMemory();
    for (const { failure } of this.#waiting.values()) if (failure) throw failure.error;
    if (this.#waiting.size > 0) this.queue.addAfter(CHECK_MS);
  }

  async #tryToContinue(sandbox: Sandbox, waiting: Waiting): Promise<void> {
    const context = this.#context;
    const { memory, clock, log } = context;
    const isDue = () =>
      this.#waiting.get(sandbox) === waiting &&
      sandbox.state.kind === "asleep" &&
      sandbox.operation === undefined &&
      context.isHostStopping !== true &&
      context.projectSuspensions?.isSuspended(sandbox.info) !== true &&
      clock.monotonic() >= (waiting.failure?.retryAt ?? -Infinity);
    if (!isDue()) return;
    // The project may have been suspended while this node was away.
    if (sandbox.info.project !== undefined) await context.awaitChanges?.();
    const reservation = await memory.tryReserveAwaited(this.#findRequiredBytes(sandbox, waiting));
    if (reservation === undefined || !isDue()) return reservation?.release();
    await sandbox.lock("resume", async (signal) => {
      try {
        context.registry.closing.throwIfAborted();
        await wakeSandbox(context, sandbox, signal, reservation);
        log.info("a sandbox that has waited for memory continues", { sandbox_id: sandbox.id });
      } catch (error) {
        reservation.release();
        if (!signal.aborted) await this.#noteFailure(sandbox, waiting, error);
      }
    });
  }

  async #noteFailure(sandbox: Sandbox, waiting: Waiting, error: unknown): Promise<void> {
    const count = (waiting.failure?.count ?? 0) + 1;
    const retryAt = this.#context.clock.monotonic() + backoffMs(RETRY.bulk, count);
    waiting.failure = { error, count, retryAt };
    if (count < MAX_FAILED_RESTORES || !isAppError(error, "restore_failed")) return;
    // The sandbox sleeps on, so each use tries again, and gets the error with its remedy.
    const restart_error = errorText(error);
    const fields = { pause_reason: undefined, memory_wait: undefined, restart_error };
    await sandbox.record({ type: "update", fields });
  }
}
