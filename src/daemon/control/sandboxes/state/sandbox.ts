/**
 * The owner of one sandbox's state on this node: its row, its lock, and the operation that holds
 * the lock. Nothing else writes the row, and each change is a `transition` under the lock.
 */
import assert from "node:assert";
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  KeyedLock,
  RELEASE_REASONS,
  originSnapshotId,
  isListed,
  projectField,
  toSandboxModel,
  toStoredInfo,
  transition,
  withoutFields,
  type GuestUse,
  type Idleness,
  type LocalWrite,
  type ObservedRef,
  type RuntimeDriver,
  type Quota,
  type SandboxEvent,
  type SandboxInfo,
  type SandboxModel,
  type SandboxRequest,
  type SandboxState,
  type SandboxTokens,
  withSuspendedTime,
  assertRunning,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Quotas } from "../../quotas/quotas.ts";
import type { RuntimeRefs } from "../../refs/runtime-refs.ts";
import type { EndedSandboxes } from "./ended.ts";
import { IdleTimer } from "./idle-timer.ts";
import { toSandboxWrites, type SandboxRow } from "./sandbox-row.ts";
import {
  allTokens,
  createTokens,
  tokensOf,
  withRecipient,
  type HeldTokens,
  type StoredTokens,
  type TokenRecipient,
} from "../access/sandbox-tokens.ts";

export interface SandboxDeps extends NodeDeps<
  "clock" | "random" | "log" | "catalog" | "hub" | "projectSuspensions"
> {
  readonly refs: RuntimeRefs;
  readonly ended: EndedSandboxes;
  readonly driver: RuntimeDriver;
  /** Absent where there are no projects. */
  readonly quotas?: Pick<Quotas, "claim" | "limits" | "measureFreeDisk">;
}

/** What a sandbox needs from the registry that lists it. */
export interface SandboxParent {
  /** Aborted when the daemon stops. */
  readonly closing: AbortSignal;
  /** Called for a new state or size of the disk, before listeners may look the sandbox up. */
  reindex(sandbox: Sandbox): void;
  onChange(sandbox: Sandbox): void;
}

/** The causes that may abort each operation. Any other cause waits for the operation's end. */
const INTERRUPTED_BY = {
  start: ["deletion", "shutdown"],
  pause: ["deletion", "shutdown"],
  memory_pause: ["deletion", "shutdown"],
  resume: ["deletion", "shutdown"],
  sleep: ["deletion", "shutdown", "use"],
  fork: ["shutdown"],
  resize: ["shutdown"],
  // These three belong to jobs and moves, which abort them through their own signals.
  snapshot: [],
  rollback: [],
  transfer: [],
  update: [],
  delete: [],
} as const;

export type Operation = keyof typeof INTERRUPTED_BY;

/** These would save or replace a guest whose processes a stop is ending. */
const REFUSED_DURING_STOP: readonly Operation[] = [
  "pause",
  "fork",
  "snapshot",
  "rollback",
  "resize",
];

/** Measurements that hold only for one state and one process. */
interface Readings {
  /** `diskBytes` was measured in this state. */
  isDiskMeasured?: boolean;
  cpu?: { readonly cpuMs: number; readonly at: number };
  idle?: {
    readonly idleness: Idleness;
    /** Memory that ends with the process. Measured once in each idle period, as that is costly. */
    bytes?: number;
    isReading?: boolean;
  };
}

type Version = SandboxModel & Pick<SandboxRow, "spec">;

export const notFoundError = (reference: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${JSON.stringify(reference)} not found`);

const movingError = (sandboxId: string): AppError =>
  new AppError("sandbox_unavailable", `sandbox ${sandboxId} is being moved to another node`);

export class Sandbox implements SandboxModel {
  readonly id: string;
  readings: Readings = {};
  /** The guest's last report about itself, which stays true while the guest sleeps. */
  guestUse: GuestUse | undefined;
  /** When the sandbox's time is over: as its row says, and by the monotonic clock. */
  deadline: { readonly at?: string; readonly monotonic: number } | undefined;
  /** The last state whose deadlines were found to follow from its project's limits. */
  fitsLimits: { readonly info: SandboxInfo; readonly limits: Quota } | undefined;
  readonly idleTimer: IdleTimer;
  /**
   * Counts the requests that are stopping the guest. They do not hold the lock, which the handling
   * of the guest's exit needs.
   */
  stops = 0;
  /** When the first of these requests kills the command, by the monotonic clock. */
  graceEndsAt: number | undefined;
  /** The sandbox was started by a driver that this daemon does not use now. */
  isForeign = false;
  /** A process that has exited while the sandbox was arriving. */
  exitedPid: number | undefined;
  /** The ref of the snapshot that the sandbox will run on after a rollback or its arrival. */
  targetRef: ObservedRef | undefined;
  readonly #deps: SandboxDeps;
  readonly #parent: SandboxParent;
  /** Has the keys `operation` and `tokens`: callers get tokens also during a long operation. */
  readonly #lock = new KeyedLock();
  #current: Version;
  /** The version that `commit` is writing. No write of an older version may follow. */
  #pending: Version | undefined;
  #tokens: StoredTokens | undefined;
  #diskBytes: number | undefined;
  #isUnsaved = false;

  constructor(deps: SandboxDeps, parent: SandboxParent, row: SandboxRow, state?: SandboxState) {
    this.id = row.info.sandbox_id;
    this.#deps = deps;
    this.#parent = parent;
    this.#current = { ...toSandboxModel(row.info, state), spec: row.spec };
    this.#tokens = row.tokens;
    this.idleTimer = new IdleTimer(deps.clock);
  }

  get state(): SandboxState {
    return this.#current.state;
  }

  get info(): SandboxInfo {
    return this.#current.info;
  }

  get row(): SandboxRow {
    return { info: toStoredInfo(this), spec: this.#current.spec, tokens: this.#tokens };
  }

  /** The last result of `measureDisk`. */
  get diskBytes(): number | undefined {
    return this.#diskBytes;
  }

  /** The operation that holds the lock. */
  get operation(): Operation | undefined {
    return this.#lock.currentName("operation") as Operation | undefined;
  }

  /** Time until the idle timeout expires. Infinite if there is none, or it does not run now. */
  get idleLeftMs(): number {
    const { status, idle_timeout_s: timeoutS = Infinity } = this.info;
    return status === "RUNNING" ? timeoutS * 1_000 - this.idleTimer.idleMs : Infinity;
  }

  /** The catalog does not have the current state yet. */
  get isUnsaved(): boolean {
    return this.#isUnsaved;
  }

  /** Returns the request that started the sandbox. @throws AppError sandbox_unavailable */
  requireSpec(): SandboxRequest {
    const { spec, info } = this.#current;
    if (spec !== undefined && !this.isForeign) return spec;
    const why = info.note ?? "the request that started it is lost";
    throw new AppError("sandbox_unavailable", `sandbox ${this.id} cannot be used now: ${why}`);
  }

  /** Also accepts a sleeping sandbox. @throws AppError wrong_status, sandbox_unavailable */
  requireRunning(): { readonly info: SandboxInfo; readonly spec: SandboxRequest } {
    assertRunning(this.info);
    return { info: this.info, spec: this.requireSpec() };
  }

  /** @throws AppError wrong_status */
  assertNotStopping(): void {
    if (this.stops === 0 || this.info.status !== "RUNNING") return;
    throw new AppError("wrong_status", `sandbox ${this.id} is being stopped`);
  }

  /**
   * Runs an operation after the earlier operations have ended; at once if there are none.
   * @throws AppError sandbox_not_found if the sandbox is gone by then, daemon_draining
   */
  run<T>(operation: Operation, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.lock(operation, (signal) => {
      if (this.info.status === "DELETED") throw notFoundError(this.id);
      // A move gives up the lock without a decision only when the daemon stops.
      if (this.state.kind === "leaving") throw movingError(this.id);
      if (REFUSED_DURING_STOP.includes(operation)) this.assertNotStopping();
      if (INTERRUPTED_BY[operation].length > 0) this.#parent.closing.throwIfAborted();
      return work(signal);
    });
  }

  /** Like `run`, for work that checks by itself whether the sandbox still exists. */
  lock<T>(operation: Operation, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.#lock.run("operation", work, { operation });
  }

  /** Does not wait for the operations that follow. */
  untilOperationEnds(): Promise<void> {
    return this.#lock.released("operation");
  }

  /** Aborts the current operation if the cause may do that, and then waits for its end. */
  async interrupt(cause: "deletion" | "shutdown" | "use", reason?: Error): Promise<void> {
    const causes: readonly string[] = this.operation ? INTERRUPTED_BY[this.operation] : [];
    if (causes.includes(cause)) await this.#lock.interrupt("operation", reason ?? new Error(cause));
  }

  /**
   * Makes a change that must be durable before anything depends on it.
   * @param more.local other rows to write in the same batch
   * @throws AppError wrong_status, catalog_degraded; the sandbox stays as it was
   */
  async commit(
    event: SandboxEvent,
    more: Omit<SandboxRow, "info"> & { readonly local?: readonly LocalWrite[] } = {},
  ): Promise<SandboxInfo> {
    const before = this.#current;
    const next = { ...this.#transition(before, event), spec: more.spec ?? before.spec };
    const isSame = before.state.kind === next.state.kind && isDeepStrictEqual(before, next);
    if (!this.#isUnsaved && isSame) return before.info;
    this.#tokens = more.tokens ?? this.#tokens;
    this.#pending = next;
    // These two writes change the sandbox's ref, which `compareRefs` must not undo meanwhile.
    if (event.type === "start" || event.type === "depart") this.#current = next;
    try {
      await this.#write(event.type === "start", more.local);
    } catch (error) {
      this.#current = before;
      throw error;
    } finally {
      this.#pending = undefined;
    }
    this.#isUnsaved = false;
    this.#enter(before, next);
    return next.info;
  }

  /** Commits a new request and applies it to the guest. A failure restores the old request. */
  async reconfigure(
    spec: SandboxRequest,
    fields: Partial<SandboxInfo>,
    apply: () => Promise<void>,
  ): Promise<SandboxInfo> {
    const before = this.#current;
    await this.commit({ type: "update", fields }, { spec });
    await apply().catch(async (error: unknown) => {
      const old = Object.fromEntries(Object.keys(fields).map((key) => [key, before.info[key]]));
      await this.commit({ type: "update", fields: old }, { spec: before.spec });
      throw error;
    });
    return this.info;
  }

  /**
   * Records what has happened to the sandbox's process or files. The change takes effect at once,
   * even if the catalog cannot be written: `save` is retried, and after a crash the next daemon
   * derives the state from the files.
   * @throws AppError wrong_status
   */
  async record(...events: readonly SandboxEvent[]): Promise<SandboxInfo> {
    const info = this.note(...events);
    await this.trySave();
    return info;
  }

  /** Like `record`, but leaves the change to the row's next write. */
  note(...events: readonly SandboxEvent[]): SandboxInfo {
    const before = this.#current;
    const next = events.reduce((version, event) => this.#transition(version, event), before);
    this.#isUnsaved ||= !isEqual(toStored(before), toStored(next));
    this.#enter(before, next);
    return next.info;
  }

  /** Like `save`. A failure is left to the next refresh. */
  trySave(): Promise<void> {
    return this.save().catch((err: unknown) => {
      this.#deps.log.warn("the sandbox's row could not be updated", { sandbox_id: this.id, err });
    });
  }

  /** Writes what `record` could not write. @throws AppError catalog_degraded */
  async save(): Promise<void> {
    if (!this.#isUnsaved) return;
    const version = this.#current;
    await this.#write();
    if (this.#current === version) this.#isUnsaved = false;
    this.#parent.onChange(this);
  }

  /** @throws AppError sandbox_not_found, sandbox_unavailable, catalog_degraded */
  issueTokens(recipient: TokenRecipient): Promise<SandboxTokens> {
    const stored = this.#tokens;
    const isKnown = stored !== undefined && withRecipient(this.info, stored, recipient) === stored;
    // While the lock is held, the tokens may not be written yet.
    if (isKnown && isListed(this.state) && !this.#lock.isBusy("tokens"))
      return Promise.resolve(tokensOf(this.info, stored, recipient));
    return this.#lock.run("tokens", async () => {
      if (!isListed(this.state)) throw notFoundError(this.id);
      const before = this.#tokens;
      const tokens = withRecipient(this.info, before ?? createTokens(this.#deps.random), recipient);
      if (tokens === before) return tokensOf(this.info, tokens, recipient);
      // The other node has the row already, and would not know the new recipient.
      if (this.state.kind === "leaving") throw movingError(this.id);
      this.#tokens = tokens;
      await this.#write().catch((error: unknown) => {
        this.#tokens = before;
        throw error;
      });
      return tokensOf(this.info, tokens, recipient);
    });
  }

  heldTokens(): HeldTokens[] {
    return this.#tokens === undefined ? [] : allTokens(this.info, this.#tokens);
  }

  /** Measures the files that only this sandbox has. Undefined if its driver cannot. */
  async measureDisk(): Promise<number | undefined> {
    const { readings } = this;
    const bytes = await this.#deps.driver.disks?.measure(this.id);
    this.noteDiskBytes(bytes, readings);
    return bytes;
  }

  /** @param readings those of the time when the measurement began */
  noteDiskBytes(bytes: number | undefined, readings: Sandbox["readings"]): void {
    // A measurement that began in an earlier state must not replace a later measurement.
    const isLatest = readings === this.readings || this.readings.isDiskMeasured !== true;
    readings.isDiskMeasured = true;
    if (!isLatest || bytes === this.#diskBytes) return;
    this.#diskBytes = bytes;
    this.#parent.reindex(this);
  }

  #transition(version: Version, event: SandboxEvent): Version {
    assert(this.operation !== undefined, "a sandbox changes only under its lock");
    const { clock, quotas, projectSuspensions } = this.#deps;
    const limits = quotas?.limits(version.info.project);
    const project = projectSuspensions?.find(version.info) ?? {};
    const info = withSuspendedTime(version.info, event, project, clock.now());
    return {
      ...transition({ state: version.state, info }, event, clock.now(), limits),
      spec: version.spec,
    };
  }

  #enter(before: Version, next: Version): void {
    const [was, info] = [toPublished(before), toPublished(next)];
    this.#current = next;
    if (READING_FIELDS.some((field) => was[field] !== info[field])) this.readings = {};
    const hasNewTimeout = was.idle_timeout_s !== info.idle_timeout_s;
    const isNewRun = was.status !== info.status || before.state.kind === "arriving";
    const isResumed = was.project_resumed_at !== info.project_resumed_at;
    if (hasNewTimeout || isNewRun || isResumed) this.idleTimer.restart();
    if (before.state.kind === "arriving") this.targetRef = undefined;
    if (next.state.kind === "deleted" && info.end !== undefined) this.#deps.ended.keep(info);
    this.#parent.reindex(this);
    const event = describeChange(before, next);
    if (event !== undefined) this.#deps.hub.publish("sandbox", this.id, event);
    this.#parent.onChange(this);
  }

  /** Writes the newest version. The row is created and removed in one batch with its ref. */
  async #write(isFirst = false, others: readonly LocalWrite[] = []): Promise<void> {
    const { catalog, refs, ended } = this.#deps;
    const version = this.#pending ?? this.#current;
    const info = toStored(version);
    const row = info && { info, spec: version.spec, tokens: this.#tokens };
    const local = [...toSandboxWrites(this.id, row), ...others];
    if (info === undefined) {
      local.push(...ended.toWrites(this.id));
      await refs.releaseBySandbox(this.id, RELEASE_REASONS.destroyed, { local });
    } else if (isFirst) {
      const ref = { snapshot_id: originSnapshotId(info), sandbox_id: this.id };
      await refs.acquire(ref, "driver", { local });
    } else await catalog.merge([], { local });
  }
}

const READING_FIELDS = ["status", "pid", "asleep_since"] as const;

const isEqual = (a: SandboxInfo | undefined, b: SandboxInfo | undefined): boolean =>
  a?.status === b?.status && isDeepStrictEqual(a, b);

const toStored = (model: SandboxModel): SandboxInfo | undefined =>
  isListed(model.state) ? toStoredInfo(model) : undefined;

/**
 * Listeners learn of a restart only after its success, so that a failed restart is not reported as
 * a second stop. The wanted state causes no events of its own.
 */
function toPublished(model: SandboxModel): SandboxInfo {
  const info = model.state.kind === "restarting" ? toStoredInfo(model) : model.info;
  return info.wanted === undefined ? info : withoutFields(info, "wanted");
}

/** Returns the data of the event that reports the change, if there is anything to report. */
function describeChange(before: Version, next: Version): Record<string, unknown> | undefined {
  const { state, info } = next;
  if (!isListed(before.state)) {
    if (!isListed(state)) return undefined;
    return before.state.kind === "arriving" ? { ...info, arrived: true } : info;
  }
  const { sandbox_id } = info;
  if (state.kind === "left") return { sandbox_id, moved_to: state.to, ...projectField(info) };
  if (state.kind === "deleted") {
    return {
      sandbox_id,
      deleted: true,
      ...(state.end && { end: state.end }),
      ...projectField(info),
    };
  }
  const published = toPublished(next);
  return before.spec === next.spec && isEqual(toPublished(before), published)
    ? undefined
    : published;
}
