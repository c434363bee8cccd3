/** Pauses, resumes and ends sandboxes, on request or when their timeout expires. */
import {
  AppError,
  assertCapability,
  assertTimeoutAllowed,
  isAppError,
  withTimeLimits,
  withoutTimeLimits,
  endAfter,
  errorText,
  toGuestSpec,
  sandboxMachine,
  timestampNow,
  type Clock,
  type KeyedLock,
  type Log,
  type PauseMode,
  type PauseSandboxRequest,
  type ResizeSandboxRequest,
  type ResumeSandboxRequest,
  type ResumedSandbox,
  type RuntimeDriver,
  type SandboxEnd,
  type SandboxInfo,
  type SandboxRequest,
  type SandboxTimeoutRequest,
  type StartSandboxRequest,
} from "../../../domain/index.ts";
import { saveBytes, type Space } from "../disk/space.ts";
import type { Claim } from "../quotas/claims.ts";
import { Deadlines } from "./deadlines.ts";
import { resizeSandbox } from "./resize.ts";
import { restartSandbox, type RestartDeps } from "./restart.ts";
import type { SandboxAdmission } from "./sandbox-admission.ts";
import type { SandboxDisks } from "./sandbox-disks.ts";
import type { SandboxRows } from "./sandbox-rows.ts";
import type { SandboxSleep } from "./sandbox-sleep.ts";
import { isAsleep, paused, running } from "./observed-state.ts";

export interface LifecycleDeps extends Pick<RestartDeps, "volumes"> {
  readonly rows: SandboxRows;
  /** Runs the operations on each sandbox one at a time. */
  readonly queue: KeyedLock;
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly admission: SandboxAdmission;
  readonly disks: Pick<SandboxDisks, "measure">;
  readonly sleep: Pick<SandboxSleep, "follow" | "interrupt" | "wake" | "wakeLocked">;
  readonly isolateGuests: boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable */
  readonly running: (sandboxId: string) => { info: SandboxInfo; spec: SandboxRequest };
  readonly beforeProcessEnds: (sandboxId: string) => Promise<void>;
  /** Ends the sandbox and deletes it. Runs within the queue. */
  readonly remove: (sandboxId: string, end: SandboxEnd) => Promise<void>;
}

/** Delay before the action of an expired timeout is retried. */
const RETRY_MS = 10_000;

const LIMIT_FIELDS = ["end_at", "paused_until", "running_since"] as const;

export class SandboxLifecycle {
  readonly #deps: LifecycleDeps;
  readonly #deadlines: Deadlines;
  /** Sandboxes that are being paused. */
  readonly #pausing = new Map<string, AbortController>();
  /** Stopped sandboxes that are being started. */
  readonly #restarting = new Map<string, AbortController>();
  readonly #closing = new AbortController();
  readonly #working = new Set<Promise<unknown>>();

  /**
   * The methods of `SandboxService` that change the state of one sandbox. The service offers all of
   * them as they are, so a new operation needs no line anywhere else in control.
   */
  readonly operations = {
    setTimeout: (idOrName: string, request: SandboxTimeoutRequest): Promise<SandboxInfo> =>
      this.#withLock(idOrName, async (info) => {
        if (info.status === "STOPPED") {
          const message = `cannot change the timeout of sandbox ${info.sandbox_id}: it is STOPPED`;
          throw new AppError("wrong_status", message);
        }
        assertTimeoutAllowed(info, this.#deps.admission.limits(info), request.timeout_s);
        return this.#store(info, this.#withTimeout(info, request));
      }),

    /** After a failure the sandbox keeps running, unless only its copy has failed. */
    pause: (idOrName: string, { mode }: PauseSandboxRequest = {}): Promise<SandboxInfo> =>
      this.#withLock(idOrName, (info) => this.during(() => this.#pauseAndSave(info, mode))),

    resume: (
      idOrName: string,
      { timeout_s, boot }: ResumeSandboxRequest = {},
    ): Promise<ResumedSandbox> =>
      this.#withLock(idOrName, async ({ sandbox_id }) => {
        await this.#deps.sleep.wakeLocked(sandbox_id);
        const info = this.#deps.rows.find(sandbox_id);
        if (info.status !== "RUNNING") {
          const sandbox = await this.during(() => this.#resume(info, timeout_s, boot));
          return { sandbox, resumed: true };
        }
        const isLonger = timeout_s !== undefined;
        const now = isLonger ? this.#withTimeout(info, { timeout_s, extend_only: true }) : info;
        return { sandbox: await this.#store(info, now), resumed: false };
      }),

    start: (idOrName: string, request: StartSandboxRequest = {}): Promise<SandboxInfo> =>
      this.#withLock(idOrName, (info) => this.during(() => this.#restart(info, request))),

    resize: (idOrName: string, request: ResizeSandboxRequest): Promise<SandboxInfo> =>
      this.#withLock(idOrName, async ({ sandbox_id: id }) => {
        await this.#deps.sleep.wakeLocked(id);
        return this.during(() => resizeSandbox(this.#deps, this.#deps.running(id), request));
      }),
  };

  constructor(deps: LifecycleDeps) {
    this.#deps = deps;
    this.#deadlines = new Deadlines(deps.clock, (id) => void this.#onDue(id));
  }

  /** Adds the deadline of a sandbox that begins to run now. */
  begun(info: SandboxInfo): SandboxInfo {
    const { end_at: _before, ...rest } = withoutTimeLimits(info);
    const end_at = endAfter(this.#deps.clock.now(), info.timeout_s);
    return this.#limited(end_at === undefined ? rest : { ...rest, end_at });
  }

  #limited(info: SandboxInfo): SandboxInfo {
    return withTimeLimits(info, this.#deps.admission.limits(info), this.#deps.clock.now());
  }

  /** Gives the sandboxes of projects the ends that follow from their projects' current limits. */
  async applyLimits(): Promise<void> {
    const { rows, queue } = this.#deps;
    const isOutdated = (info: SandboxInfo): boolean => {
      const now = this.#limited(info);
      return LIMIT_FIELDS.some((field) => now[field] !== info[field]);
    };
    for (const { sandbox_id: id } of [...rows.known.values()].filter(isOutdated)) {
      // The next pass gets to a busy sandbox, so that one long operation delays no other.
      if (queue.isBusy(id)) continue;
      await queue.run(id, async () => {
        const info = rows.known.get(id);
        if (info === undefined) return;
        await rows.see(this.#limited(info));
        this.follow(id);
      });
    }
  }

  /** Call this for each new state of a sandbox, and when it is gone. */
  follow(sandboxId: string): void {
    const info = this.#deps.rows.known.get(sandboxId);
    this.#deadlines.set(sandboxId, info?.status === "PAUSED" ? info.paused_until : info?.end_at);
    this.#deps.sleep.follow(sandboxId);
  }

  /** Resolves when a sandbox that may be asleep or paused can be used. */
  async wake(sandboxId: string): Promise<void> {
    await this.#deps.sleep.wake(sandboxId);
    const info = this.#deps.rows.find(sandboxId);
    const isPaused = info.status === "PAUSED" || this.#pausing.has(sandboxId);
    // A boot takes too long for a waiting request, and would not bring back the processes.
    const resumes = info.auto_resume === true && info.pause_mode !== "filesystem";
    if (!isPaused || !resumes) return;
    await this.operations.resume(sandboxId, { timeout_s: info.auto_resume_timeout_s });
  }

  /** Aborts a pause or a start from the disk that is in progress. The sandbox stays as it was. */
  interrupt(sandboxId: string): void {
    const what = `sandbox ${sandboxId} is being deleted`;
    const operation = this.#pausing.get(sandboxId) ?? this.#restarting.get(sandboxId);
    operation?.abort(new AppError("sandbox_not_found", what));
    this.#deps.sleep.interrupt(sandboxId);
  }

  async close(): Promise<void> {
    this.#deadlines.close();
    this.#closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
    await Promise.allSettled(this.#working);
  }

  /** Runs work that is aborted and awaited when the daemon stops. */
  async during<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { signal } = this.#closing;
    signal.throwIfAborted();
    const doing = work(signal);
    this.#working.add(doing);
    return doing.finally(() => this.#working.delete(doing));
  }

  /** Runs an operation on the sandbox's newest state, after the earlier operations have ended. */
  #withLock<T>(idOrName: string, operation: (info: SandboxInfo) => Promise<T>): Promise<T> {
    const { rows, queue } = this.#deps;
    const sandboxId = rows.resolveId(idOrName);
    return queue.run(sandboxId, async () => operation(rows.find(sandboxId)));
  }

  async #store(before: SandboxInfo, now: SandboxInfo): Promise<SandboxInfo> {
    if (now === before) return before;
    await this.#deps.rows.store(now);
    this.follow(now.sandbox_id);
    return now;
  }

  #withTimeout(info: SandboxInfo, request: SandboxTimeoutRequest): SandboxInfo {
    const own = withoutTimeLimits(info);
    const moved = this.#moveEnd(own, request);
    return moved === own ? info : this.#limited(moved);
  }

  /**
   * Moves only the deadline. The timeout that applies after a resume stays, unless there was none:
   * a sandbox that was paused by a short timeout would otherwise be paused again at once.
   */
  #moveEnd(info: SandboxInfo, { timeout_s, extend_only }: SandboxTimeoutRequest): SandboxInfo {
    const { timeout_s: usual, end_at: previous, ...rest } = info;
    if (timeout_s === null) return extend_only === true && previous === undefined ? info : rest;
    const given = timeout_s > 0 ? { timeout_s } : {};
    // A paused sandbox has no deadline. Its timeout starts when it is resumed.
    if (info.status === "PAUSED") return { ...info, ...given };
    const end_at = endAfter(this.#deps.clock.now(), timeout_s) ?? "";
    if (extend_only === true && (previous === undefined || end_at <= previous)) return info;
    return { ...rest, ...(usual === undefined ? given : { timeout_s: usual }), end_at };
  }

  /** The pause of a durable sandbox whose copy has failed may be repeated. */
  async #pauseAndSave(before: SandboxInfo, mode: PauseMode | undefined): Promise<SandboxInfo> {
    const { durability } = this.#deps.rows;
    const { sandbox_id: sandboxId, status } = before;
    const hooks = durability.of(before);
    if (hooks === undefined) return this.#pause(sandboxId, mode);
    const isRepeated = status === "PAUSED" && !hooks.isSaved(before);
    const info = isRepeated ? before : await this.#pause(sandboxId, mode);
    const abort = new AbortController();
    this.#pausing.set(sandboxId, abort);
    await hooks.save(info, abort.signal).finally(() => this.#pausing.delete(sandboxId));
    return durability.withCheckpoint(info);
  }

  async #pause(sandboxId: string, mode: PauseMode = "full"): Promise<SandboxInfo> {
    const { driver, space, rows, clock, admission, disks } = this.#deps;
    sandboxMachine.next(`sandbox ${sandboxId}`, rows.find(sandboxId).status, "pause");
    if (mode === "full" && isAsleep(rows.find(sandboxId))) return this.#pauseAsleep(sandboxId);
    await this.#deps.sleep.wakeLocked(sandboxId);
    const { info, spec } = this.#deps.running(sandboxId);
    assertCapability(driver, "pause");
    const isDiskOnly = mode === "filesystem";
    if (isDiskOnly) assertCapability(driver, "restart");
    const abort = new AbortController();
    this.#pausing.set(sandboxId, abort);
    const signal = AbortSignal.any([abort.signal, this.#closing.signal]);
    let claim: Claim | undefined;
    try {
      const bytes = isDiskOnly ? 0 : await saveBytes(driver, sandboxId, toGuestSpec(spec));
      claim = await admission.claimPause(info, bytes);
      const reservation = await space.reserve(bytes, "snapshot");
      try {
        await this.#deps.beforeProcessEnds(sandboxId);
        await driver.pause({ sandboxId, isDiskOnly }, { signal });
      } finally {
        reservation.release();
      }
      // The newest state: it may have got a note meanwhile.
      const now = this.#limited(paused(rows.find(sandboxId), timestampNow(clock)));
      await rows.see(isDiskOnly ? { ...now, pause_mode: mode } : now);
      this.follow(sandboxId);
      await disks.measure(rows.find(sandboxId));
      return rows.find(sandboxId);
    } finally {
      claim?.done();
      this.#pausing.delete(sandboxId);
    }
  }

  /** The state of a sleeping sandbox is saved already, so only its row changes. */
  async #pauseAsleep(sandboxId: string): Promise<SandboxInfo> {
    const { driver, clock, admission, disks } = this.#deps;
    const { info } = this.#deps.running(sandboxId);
    const claim = await admission.claimPause(info, 0);
    try {
      const now = await this.#store(info, this.#limited(paused(info, timestampNow(clock))));
      await driver.sleep?.end(sandboxId);
      await disks.measure(now);
      return now;
    } finally {
      claim.done();
    }
  }

  async #resume(info: SandboxInfo, timeoutS = info.timeout_s, boots = false): Promise<SandboxInfo> {
    const { driver, rows, admission, isolateGuests } = this.#deps;
    const { sandbox_id: sandboxId } = info;
    if (info.status === "STOPPED") {
      const what = `sandbox ${sandboxId} is STOPPED, and its memory is gone: start it from its disk`;
      const hint = `templatecenter sandbox start ${sandboxId}`;
      throw new AppError("wrong_status", what, { meta: { hint } });
    }
    sandboxMachine.next(`sandbox ${sandboxId}`, info.status, "resume");
    assertCapability(driver, boots ? "restart" : "pause");
    const spec = rows.specs.get(sandboxId);
    if (spec === undefined) {
      const what = `sandbox ${sandboxId} cannot be resumed: the request that started it is lost`;
      throw new AppError("sandbox_unavailable", what);
    }
    const guest = toGuestSpec(spec, isolateGuests);
    const { signal } = this.#closing;
    const reservation = await admission.reserve(info);
    let found;
    try {
      await rows.durability.of(info)?.beforeRun(info);
      found = await driver.resume({ sandboxId, guest, boots }, { signal });
    } catch (error) {
      reservation.release();
      throw error;
    }
    reservation.started();
    const time = timeoutS === undefined ? {} : { timeout_s: timeoutS };
    const now = this.begun({ ...running(info, found), ...time });
    await rows.see(timeoutS === 0 ? { ...now, timeout_s: info.timeout_s } : now);
    this.follow(sandboxId);
    return rows.find(sandboxId);
  }

  async #restart(info: SandboxInfo, request: StartSandboxRequest): Promise<SandboxInfo> {
    const { rows } = this.#deps;
    const { sandbox_id: sandboxId } = info;
    assertTimeoutAllowed(info, this.#deps.admission.limits(info), request.timeout_s);
    const { idle: isIdle = false, timeout_s = info.timeout_s } = request;
    const abort = new AbortController();
    this.#restarting.set(sandboxId, abort);
    const signal = AbortSignal.any([abort.signal, this.#closing.signal]);
    const time = timeout_s === undefined ? {} : { timeout_s };
    try {
      await restartSandbox(this.#deps, info, { isIdle, signal }, (started) =>
        rows.see(this.begun({ ...started, ...time })),
      );
      this.follow(sandboxId);
      return rows.find(sandboxId);
    } finally {
      this.#restarting.delete(sandboxId);
    }
  }

  async #expire(info: SandboxInfo): Promise<void> {
    const { clock, log, remove } = this.#deps;
    const { sandbox_id: sandboxId, status, project = "" } = info;
    const action = status === "PAUSED" ? "stop" : (info.on_timeout ?? "stop");
    const isLimited = info.requested_end_at !== undefined;
    const limit = status === "PAUSED" ? "max_paused_s" : isLimited ? "max_lifetime_s" : undefined;
    const why = limit === undefined ? {} : { detail: `by ${limit} of project ${project}` };
    const end = () => remove(sandboxId, { reason: "timed_out", ...why, at: timestampNow(clock) });
    log.info("the sandbox has timed out", { sandbox_id: sandboxId, action, ...why });
    if (action === "stop") return end();
    if (status !== "RUNNING") return;
    try {
      await this.during(() => this.#pause(sandboxId, info.timeout_pause_mode));
    } catch (error) {
      // Without disk quota for the pause it keeps running, but not beyond its lifetime.
      const { end_at: lifetimeEnd } = this.#limited({
        ...withoutTimeLimits(info),
        end_at: undefined,
      });
      const isOver =
        isLimited || (lifetimeEnd !== undefined && Date.parse(lifetimeEnd) <= clock.now());
      if (!isOver || !isAppError(error, "quota_exceeded")) throw error;
      const detail = `by max_lifetime_s, and it could not be paused: ${error.message}`;
      await remove(sandboxId, { reason: "timed_out", detail, at: timestampNow(clock) });
    }
  }

  async #onDue(sandboxId: string): Promise<void> {
    const { rows, queue, log } = this.#deps;
    try {
      await queue.run(sandboxId, async () => {
        // The timeout may have been extended while an operation on the sandbox was under way.
        const info = rows.known.get(sandboxId);
        if (info === undefined || !this.#deadlines.isOver(sandboxId)) return;
        await this.#expire(info);
      });
    } catch (error) {
      if (this.#closing.signal.aborted) return;
      const fields = { sandbox_id: sandboxId, reason: errorText(error) };
      log.warn("a sandbox that has timed out could not be ended yet", fields);
      this.#deadlines.repeat(sandboxId, RETRY_MS);
    }
  }
}
