/**
 * Manages the sandboxes on this host. A sandbox's row is durable before its process starts, and is
 * deleted when somebody removes the sandbox or its timeout expires. Nothing else ends a sandbox: a
 * running one stays, whatever is wrong with it or its row, and one whose process has exited keeps
 * its disk.
 */
import { join } from "node:path";
import {
  AppError,
  assertCapability,
  assertNoDurableSharing,
  assertSandboxSizes,
  assertTimeoutAllowed,
  chosenMemoryBytes,
  errorText,
  toGuestSpec,
  inSpan,
  isBuildGuest,
  KeyedLock,
  newSandboxId,
  timestampNow,
  traceIdField,
  sandboxKeys,
  sleepField,
  withChangedNetwork,
  type Caller,
  type Clock,
  type DriverSnapshot,
  type ForkedSandbox,
  type ForkSandboxRequest,
  type LogPart,
  type NetworkConfig,
  type RuntimeDriver,
  type SandboxEnd,
  type SandboxInfo,
  type SandboxRequest,
  type SandboxStats,
  type SandboxTokens,
  type ForeignSandboxes,
  type Tracer,
} from "../../../domain/index.ts";
import { sandboxHolding, type Holding } from "../quotas/holdings.ts";
import { SandboxAdmission, sizedBase, type AdmissionDeps } from "./sandbox-admission.ts";
import { SandboxDisks } from "./sandbox-disks.ts";
import { SandboxHandOver } from "./hand-over.ts";
import { RequestGate } from "./request-gate.ts";
import { forkSandbox } from "./forks.ts";
import { changeNetwork, networkFacts, repairNetworks } from "./sandbox-network.ts";
import { PoolDemand } from "./pool-demand.ts";
import { bindChosenPorts } from "./published-ports.ts";
import { SandboxLifecycle } from "./sandbox-lifecycle.ts";
import { learnUse, type MemoryReservation, type MemoryAdmission } from "./memory-admission.ts";
import { SandboxSleep } from "./sandbox-sleep.ts";
import { SandboxMeter } from "./sandbox-stats.ts";
import { ROLLBACK_TARGET, SandboxRows, baseSnapshotId, type RowDeps } from "./sandbox-rows.ts";
import type { Space } from "../disk/space.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { TokenHolder } from "./sandbox-tokens.ts";
import { findSigner, type SignedFile } from "./signed-files.ts";
import { assertNoVolumes, beforeMounting, takeVolumes } from "../volumes/volume-use.ts";
import {
  asleep,
  endSeen,
  hasChanged,
  isAsleep,
  foreignState,
  paused,
  running,
  starting,
  stopped,
  toStartOptions,
  withClock,
  withoutRow,
  type RunInput,
} from "./observed-state.ts";

interface SandboxDeps extends RowDeps {
  readonly driver: RuntimeDriver;
  /** Sandboxes of other drivers. Absent if there is only one driver. */
  readonly foreignSandboxes?: ForeignSandboxes;
  readonly space: Pick<Space, "reserve">;
  readonly volumes: Pick<Volumes, "has" | "get" | "imagePath" | "assertNotHeld" | "copies">;
  readonly memory: MemoryAdmission;
  readonly quotas?: AdmissionDeps["quotas"];
  readonly clock: Clock;
  readonly nodeId: string;
  readonly dir: string;
  /** VM processes to keep prepared for a template's snapshot, from its first sandbox on. */
  readonly poolSize: number | "auto";
  readonly tracer?: Tracer;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
  readonly onStarted: (milliseconds: number) => void;
  readonly onWoken?: (milliseconds: number) => void;
}

interface RollbackInput {
  readonly sandboxId: string;
  readonly snapshotId: string;
  readonly snapshot: DriverSnapshot;
  readonly generation: number;
}

interface RollbackOptions {
  readonly signal: AbortSignal;
  readonly onRestored: () => Promise<void>;
}

interface RunningSandbox {
  readonly info: SandboxInfo;
  readonly spec: SandboxRequest;
}

type Found = Awaited<ReturnType<RuntimeDriver["list"]>>;

/** For each such number of sandboxes a refresh waits one more round, up to the maximum. */
const SANDBOXES_PER_ROUND = 50;
const MAX_ROUNDS_PER_REFRESH = 4;

const byId = (found: Found) => new Map(found.map((one) => [one.sandboxId, one]));

export class Sandboxes {
  /** The operations that change the state of one sandbox. */
  readonly lifecycle: SandboxLifecycle["operations"];
  readonly handOver: SandboxHandOver;
  readonly gate: RequestGate;
  readonly #deps: SandboxDeps;
  readonly #rows: SandboxRows;
  readonly #lifecycle: SandboxLifecycle;
  readonly #sleep: SandboxSleep;
  readonly #meter: SandboxMeter;
  readonly #disks: SandboxDisks;
  readonly #admission: SandboxAdmission;
  readonly #queue = new KeyedLock();
  /** Ids and names of sandboxes that are starting. */
  readonly #starts = new Set<string>();
  /** Pids of sandboxes whose VM has exited before their start was stored. */
  readonly #early = new Map<string, number>();
  /** Sandboxes of a driver that this daemon does not use now. */
  readonly #foreign = new Set<string>();
  readonly #demand: PoolDemand;
  #beforeProcessEnds: (sandboxId: string) => Promise<void> = () => Promise.resolve();
  #repairing: Promise<void> | undefined;
  #roundsSinceRefresh = 0;

  constructor(deps: SandboxDeps) {
    this.#deps = deps;
    this.#rows = new SandboxRows(deps);
    const { clock, log, driver, space, isolateGuests } = deps;
    this.#demand = new PoolDemand(deps);
    this.#meter = new SandboxMeter(deps);
    this.#disks = new SandboxDisks(driver);
    this.#admission = new SandboxAdmission({ ...deps, disks: this.#disks });
    this.#sleep = new SandboxSleep({
      ...deps,
      rows: this.#rows,
      queue: this.#queue,
      beforeProcessEnds: (sandboxId) => this.#beforeProcessEnds(sandboxId),
      during: (work) => this.#lifecycle.during(work),
    });
    deps.memory.reclaimBy(this.#sleep);
    this.#lifecycle = new SandboxLifecycle({
      sleep: this.#sleep,
      rows: this.#rows,
      queue: this.#queue,
      clock,
      log,
      driver,
      space,
      admission: this.#admission,
      disks: this.#disks,
      isolateGuests,
      volumes: deps.volumes,
      beforeProcessEnds: (sandboxId) => this.#beforeProcessEnds(sandboxId),
      remove: (sandboxId, end) => this.#destroy(sandboxId, end),
      running: (sandboxId) => this.running(sandboxId),
    });
    this.lifecycle = this.#lifecycle.operations;
    this.gate = new RequestGate(clock);
    this.handOver = new SandboxHandOver({
      ...deps,
      rows: this.#rows,
      queue: this.#queue,
      lifecycle: this.#lifecycle,
      disks: this.#disks,
      sleep: this.#sleep,
      meter: this.#meter,
      starts: this.#starts,
      beforeProcessEnds: (sandboxId) => this.#beforeProcessEnds(sandboxId),
    });
    driver.watchExits?.((sandboxId, pid) => void this.#onEnd(sandboxId, pid));
  }

  /** @param ids only those of them that exist */
  list(ids?: readonly string[]): readonly SandboxInfo[] {
    const { driver } = this.#deps;
    return this.#rows
      .current(ids)
      .sort((a, b) => (a.created_at < b.created_at ? 1 : -1))
      .map((info) => withClock(info, driver.clockOffset?.(info.sandbox_id)))
      .map((info) => this.#rows.durability.withCheckpoint(info));
  }

  /** Lists the sandboxes that were deleted within the last day, newest first. */
  ended(): readonly SandboxInfo[] {
    return this.#deps.ended.list().filter((one) => !this.#rows.known.has(one.sandbox_id));
  }

  /** Reads the kept log of a deleted sandbox. */
  endedLog = (sandboxId: string): Promise<LogPart> => this.#deps.ended.log(sandboxId);
  /** Returns the id of this node's sandbox with that id or name, or else the text itself. */
  resolveId = (idOrName: string): string => this.#rows.resolveId(idOrName);
  /** @throws AppError sandbox_not_found, catalog_degraded */
  tokens = (idOrName: string, holder: TokenHolder): Promise<SandboxTokens> =>
    this.#rows.issueTokens(this.resolveId(idOrName), holder);

  heldTokens = (sandboxId: string) => this.#rows.heldTokens(sandboxId);
  /** Returns the id of the sandbox with whose token the request was signed. */
  findSigner = (signed: SignedFile) => findSigner(this.#rows.tokens(), signed);

  isStopped = (sandboxId: string): boolean => this.#rows.known.get(sandboxId)?.status === "STOPPED";

  /** Lists what the project's sandboxes on this node take of its quota. */
  holdings(project: string): Holding[] {
    const own = [...this.#rows.known.values()].filter((info) => info.project === project);
    return own.map((info) => sandboxHolding(info, this.#disks.find(info)));
  }

  /** Lists the sleeping, paused and stopped sandboxes with their size on disk. */
  async measureResting(): Promise<(Pick<SandboxInfo, "status" | "project"> & { bytes: number })[]> {
    const resting = await this.#disks.refresh(this.#rows.known.values());
    return resting.map((info) => ({
      status: isAsleep(info) ? "PAUSED" : info.status,
      project: info.project,
      bytes: this.#disks.find(info) ?? 0,
    }));
  }

  /** Measures the files that only this sandbox has; 0 if its driver cannot. */
  measureDisk = async (info: SandboxInfo): Promise<number> =>
    (await this.#disks.measure(info)) ?? 0;

  /** Sets the function that runs before a deletion, a pause or a rollback. It must not reject. */
  beforeProcessEnds(listener: (sandboxId: string) => Promise<void>): void {
    this.#beforeProcessEnds = listener;
  }

  /** Call this regularly: a project's limits of time may have changed. */
  applyLimits = (): Promise<void> => this.#lifecycle.applyLimits();

  uses(templateId: string): boolean {
    return this.#deps.refs.count(templateId) > 0;
  }

  /**
   * Reports whether a sandbox uses that generation of the template's replica. A sandbox without a
   * known generation may use any. One that runs on a snapshot needs none of the template's files.
   */
  runsOn(templateId: string, generation: number): boolean {
    return [...this.#rows.known.values()].some(
      (info) =>
        info.template_id === templateId &&
        info.snapshot_id === undefined &&
        (info.generation ?? generation) === generation,
    );
  }

  /** @throws AppError sandbox_already_exists, no_capacity, restore_failed */
  async run(input: RunInput): Promise<SandboxInfo> {
    const { driver, clock, random, isolateGuests, dir, onStarted, nodeId, tracer } = this.#deps;
    const { request, effective, snapshot, signal } = input;
    assertSandboxSizes(request, effective);
    const options = toStartOptions(input, driver);
    this.#deps.memory.assertHolds(chosenMemoryBytes(request));
    if (request.on_timeout === "pause" && !driver.capabilities.pause) {
      const what = `the driver ${driver.name} cannot pause sandboxes, so on_timeout must be stop`;
      throw new AppError("driver_unsupported", what);
    }
    if ((request.sleep_after_s ?? 0) > 0) assertCapability(driver, "sleep");
    const sandboxId = request.sandbox_id ?? newSandboxId(random, nodeId);
    const project = input.startedBy?.project;
    const names = sandboxKeys({ sandbox_id: sandboxId, name: request.name, project });
    for (const name of names) {
      if (!this.#starts.has(name) && !this.#rows.known.has(this.#rows.resolveId(name))) continue;
      throw new AppError("sandbox_already_exists", `sandbox ${name} already exists`);
    }
    const began = clock.monotonic();
    for (const name of names) this.#starts.add(name);
    let reservation: MemoryReservation | undefined;
    try {
      const initial = {
        ...starting(sandboxId, input, { nodeId, at: this.#now() }),
        ...networkFacts(effective, this.#deps),
        ...(driver.capabilities.sleep ? sleepField(request, input.defaultSleep) : {}),
        ...input.startedBy,
        ...traceIdField(tracer?.current()),
      };
      this.#rows.durability.of(initial)?.assertPossible();
      assertTimeoutAllowed(initial, this.#admission.limits(initial), request.timeout_s);
      reservation = await this.#admission.reserve(initial);
      const others = request.volumes === undefined ? [] : this.#rows.current();
      const volumes = takeVolumes(request.volumes ?? [], this.#deps.volumes, others, project);
      assertNoDurableSharing(initial, others);
      const begun = await this.#rows.begin(initial, effective);
      try {
        if (volumes.length > 0) await beforeMounting(begun, this.#deps.volumes);
        const guest = toGuestSpec(effective, isolateGuests);
        const wanted = {
          sandboxId,
          snapshot,
          guest,
          dir: join(dir, sandboxId),
          volumes,
          ...options,
        };
        const started = await inSpan(tracer, "restore", () => driver.restore(wanted, { signal }));
        const total = clock.monotonic() - began;
        onStarted(total);
        // Volumes need a new process, and so does a size that has needed another snapshot.
        if (volumes.length === 0 && started.timings["base_ms"] === undefined)
          this.#demand.note(snapshot, guest, began);
        const info = running(begun, await bindChosenPorts(driver, started, request));
        const timings = { ...info.timings, total_ms: Math.round(total) };
        const stored = await this.#begin({ ...info, timings });
        reservation.started();
        return stored;
      } catch (error) {
        await this.#undo(sandboxId);
        throw error;
      }
    } catch (error) {
      reservation?.release();
      throw error;
    } finally {
      for (const name of names) this.#starts.delete(name);
      const pid = this.#early.get(sandboxId);
      this.#early.delete(sandboxId);
      if (pid !== undefined) void this.#onEnd(sandboxId, pid);
    }
  }

  /** Stores a sandbox that runs from now on. */
  async #begin(info: SandboxInfo): Promise<SandboxInfo> {
    const stored = await this.#rows.store(this.#lifecycle.begun(info));
    this.#lifecycle.follow(info.sandbox_id);
    // The scheduler of another node asks by the template alone.
    learnUse([baseSnapshotId(stored), sizedBase(stored)], info.sandbox_id, this.#deps);
    return stored;
  }

  /**
   * Waits for a running snapshot or rollback.
   * @param by who requested the removal
   * @throws AppError sandbox_not_found
   */
  remove(sandboxId: string, by?: string): Promise<void> {
    this.#lifecycle.interrupt(sandboxId);
    const detail = by === undefined ? {} : { detail: `deleted by ${by}` };
    return this.#queue.run(sandboxId, () =>
      this.#destroy(sandboxId, { reason: "killed", ...detail, at: this.#now() }),
    );
  }

  /**
   * Call this before using what runs in a sandbox. Wakes a sleeping one, resumes a paused one with
   * `auto_resume`, and does nothing for others.
   * @throws AppError sandbox_not_found, and as `resume`
   */
  wake = (idOrName: string): Promise<void> => this.#lifecycle.wake(this.resolveId(idOrName));

  /**
   * Starts copies of a running sandbox. Copies fail independently.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, snapshot_failed,
   *   driver_unsupported
   */
  fork(sandboxId: string, request: ForkSandboxRequest): Promise<readonly ForkedSandbox[]> {
    const { driver, dir, isolateGuests, random, nodeId } = this.#deps;
    const deps = {
      driver,
      dir,
      isolateGuests,
      admission: this.#admission,
      rows: this.#rows,
      starts: this.#starts,
      traced: traceIdField(this.#deps.tracer?.current()),
      newId: () => newSandboxId(random, nodeId),
      now: () => this.#now(),
      begin: (info: SandboxInfo) => this.#begin(info),
      undo: (id: string) => this.#undo(id),
    };
    return this.#whileAwake(sandboxId, () =>
      this.#lifecycle.during((signal) =>
        forkSandbox(deps, this.#copyable(sandboxId, "forks"), request, signal),
      ),
    );
  }

  /**
   * Returns a running sandbox and the request that started it.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable
   */
  running(sandboxId: string): RunningSandbox {
    const info = this.#rows.find(sandboxId);
    const spec = this.#rows.specs.get(sandboxId);
    if (info.status === "PAUSED") {
      const what = `sandbox ${sandboxId} is PAUSED, not RUNNING: resume it first`;
      throw new AppError("wrong_status", what);
    }
    if (info.status !== "RUNNING") {
      const advice = info.status === "STOPPED" ? ": start it first" : "";
      const what = `sandbox ${sandboxId} is ${info.status}, not RUNNING${advice}`;
      throw new AppError("wrong_status", what);
    }
    if (spec !== undefined && !this.#foreign.has(sandboxId)) return { info, spec };
    const why = info.note ?? "the request that started it is lost";
    throw new AppError("sandbox_unavailable", `sandbox ${sandboxId} cannot be used now: ${why}`);
  }

  /** Runs an operation that needs the sandbox's process, after the earlier operations. */
  #whileAwake<T>(sandboxId: string, operation: () => Promise<T>): Promise<T> {
    this.#sleep.interrupt(sandboxId);
    return this.#queue.run(sandboxId, async () => {
      await this.#sleep.wakeLocked(sandboxId);
      return operation();
    });
  }

  /** @throws AppError sandbox_has_volumes, and as `running` */
  #copyable(sandboxId: string, what: string): RunningSandbox {
    const found = this.running(sandboxId);
    assertNoVolumes(found.info, what);
    return found;
  }

  /**
   * Snapshots the sandbox into `dir`. The sandbox continues to run in any case. See the driver for
   * `sync`.
   * @throws AppError sandbox_not_found, snapshot_failed
   */
  snapshot(
    {
      isDiskOnly,
      ...input
    }: { sandboxId: string; snapshotId: string; dir: string; sync?: boolean; isDiskOnly?: boolean },
    options: { signal: AbortSignal; onStep?: (step: string) => void },
  ): Promise<DriverSnapshot> {
    return this.#whileAwake(input.sandboxId, async () => {
      this.#copyable(input.sandboxId, "snapshots and commits");
      const { driver, isolateGuests } = this.#deps;
      if (isDiskOnly !== true) return driver.snapshotSandbox(input, options);
      assertCapability(driver, "restart");
      const boot = toGuestSpec(this.running(input.sandboxId).spec, isolateGuests);
      return driver.snapshotSandbox({ ...input, boot }, options);
    });
  }

  /**
   * Restores the sandbox from a snapshot. Until that has succeeded it runs as before, and both
   * snapshots have a ref.
   * @throws AppError sandbox_not_found, snapshot_not_found, snapshot_deleting, restore_failed
   */
  rollback(input: RollbackInput, options: RollbackOptions): Promise<SandboxInfo> {
    return this.#whileAwake(input.sandboxId, () => this.#rollBack(input, options));
  }

  /**
   * Replaces the rules for what a running sandbox may reach.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported,
   *   forbidden
   */
  setNetwork(sandboxId: string, network: NetworkConfig, caller?: Caller): Promise<SandboxInfo> {
    return this.#whileAwake(sandboxId, async () => {
      const { info, spec } = this.running(sandboxId);
      const keep = async (now: SandboxRequest) => {
        this.#rows.specs.set(sandboxId, now);
        const {
          network: _network,
          inherited_network: _inherited,
          warning: _warning,
          ...rest
        } = info;
        return this.#rows.store({ ...rest, ...networkFacts(now, this.#deps) });
      };
      const next = withChangedNetwork(spec, network, caller);
      return changeNetwork({ sandboxId, spec, next, keep }, this.#deps);
    });
  }

  /**
   * Changes the stored request of a sandbox, which later commands and starts use.
   * @throws AppError catalog_degraded
   */
  changeSpec(sandboxId: string, change: (spec: SandboxRequest) => SandboxRequest): Promise<void> {
    return this.#queue.run(sandboxId, async () => {
      const [info, spec] = [this.#rows.known.get(sandboxId), this.#rows.specs.get(sandboxId)];
      if (info === undefined || spec === undefined) return;
      this.#rows.specs.set(sandboxId, change(spec));
      await this.#rows.store(info);
    });
  }

  /** Runs in the background, because a sandbox's turn may come only after a long operation. */
  #repairNetworks(): void {
    const { driver, isolateGuests } = this.#deps;
    const apply = (sandboxId: string) =>
      this.#queue.run(sandboxId, async () => {
        const { status, note } = this.#rows.known.get(sandboxId) ?? {};
        const spec = this.#rows.specs.get(sandboxId);
        if (status !== "RUNNING" || note !== undefined || spec === undefined) return false;
        await driver.setNetwork(sandboxId, toGuestSpec(spec, isolateGuests));
        return true;
      });
    this.#repairing ??= repairNetworks(apply, this.#deps).finally(() => {
      this.#repairing = undefined;
    });
  }

  async #rollBack(
    { sandboxId, snapshotId, snapshot, generation }: RollbackInput,
    { signal, onRestored }: RollbackOptions,
  ): Promise<SandboxInfo> {
    const { refs, driver, isolateGuests, log } = this.#deps;
    const { info, spec } = this.#copyable(sandboxId, "rollbacks");
    this.#rows.targets.set(sandboxId, snapshotId);
    try {
      const target = { snapshot_id: snapshotId, sandbox_id: sandboxId };
      await refs.acquire({ ...target, binding_type: ROLLBACK_TARGET }, "driver");
      const guest = toGuestSpec(spec, isolateGuests);
      await this.#beforeProcessEnds(sandboxId);
      const started = await driver.rollback({ sandboxId, snapshot, guest }, { signal });
      const after = { ...running(info, started), rolled_back_at: this.#now() };
      await this.#rows.rebase(after, generation);
      await onRestored();
      return after;
    } finally {
      this.#rows.targets.delete(sandboxId);
      await this.#rows.compareRefs().catch((error: unknown) => {
        log.warn("runtime refs could not be compared yet", { sandbox_id: sandboxId, err: error });
      });
    }
  }

  /** Call this regularly. A full node refreshes less often: drivers report exits at once. */
  round(): Promise<void> {
    const needed = this.#rows.known.size / SANDBOXES_PER_ROUND;
    if (++this.#roundsSinceRefresh < Math.min(needed, MAX_ROUNDS_PER_REFRESH)) {
      return this.#sleep.checkMemory();
    }
    this.#roundsSinceRefresh = 0;
    return this.refresh();
  }

  /**
   * Updates all sandboxes: those whose process has exited become STOPPED, others may get a note.
   */
  async refresh(): Promise<void> {
    const { driver, refs } = this.#deps;
    const { known } = this.#rows;
    // The driver's list may lack a sandbox that is being started, removed or rolled back at this
    // moment.
    const isIdle = ({ sandbox_id }: SandboxInfo) => !this.#queue.isBusy(sandbox_id);
    const before = [...known.values()].filter(isIdle);
    let alive;
    let kept: ReadonlySet<string> = new Set();
    try {
      alive = byId(await driver.list());
      if (before.some((info) => info.status === "PAUSED" || isAsleep(info)))
        kept = new Set((await this.#paused()).keys());
    } catch (error) {
      // Refs are never released in doubt.
      await refs.fail(`the driver could not be queried: ${errorText(error)}`, "driver");
      throw error;
    }
    for (const info of before) {
      const { sandbox_id: id } = info;
      if (known.get(id) !== info || !isIdle(info)) continue;
      if (info.status === "STARTING") {
        if (!this.#starts.has(id)) await this.#undo(id);
        continue;
      }
      const now = await this.#seen(info, alive, kept);
      if (known.get(id) !== info || !isIdle(info) || !hasChanged(info, now)) continue;
      await this.#queue.run(id, () => this.#see(info, now));
    }
    this.#repairNetworks();
    await this.#rows.compareRefs();
    await this.#sleep.checkMemory();
  }

  /**
   * Call this at the start. Adopts running sandboxes, undoes interrupted starts, and forgets
   * sandboxes that left nothing.
   */
  async recover(): Promise<void> {
    const { driver, log, nodeId, clock, ended: records } = this.#deps;
    const { known } = this.#rows;
    await records.load();
    // Guests of builds that the last run has left.
    for (const { sandboxId } of [...(await driver.list()), ...(await driver.ended())]) {
      if (isBuildGuest(sandboxId)) await driver.stop(sandboxId);
    }
    const alive = byId(await driver.list());
    const ended = byId(await driver.ended());
    const kept = await this.#paused();
    for await (const info of this.#rows.stored()) {
      const { sandbox_id: id } = info;
      const found = alive.get(id);
      const isEnded = ended.delete(id);
      const isPaused = kept.delete(id);
      alive.delete(id);
      const isFound = found !== undefined || isEnded || isPaused;
      const foreign = isFound ? undefined : await this.#findForeign(info);
      if (isPaused && isAsleep(info)) {
        known.set(id, asleep(info, this.#now()));
        await this.#sleep.adopt(info);
      } else if (isPaused) known.set(id, paused(info, this.#now()));
      else if (foreign !== undefined) {
        this.#foreign.add(id);
        known.set(id, foreign);
        log.warn("the sandbox can't be used now", { sandbox_id: id, why: foreign.note });
      } else if (info.status !== "STARTING" && found !== undefined) {
        // The sandbox was resumed, but the daemon stopped before it wrote the row.
        const isResumed = info.status === "PAUSED";
        known.set(
          id,
          isResumed ? this.#lifecycle.begun(running(info, found)) : running(info, found),
        );
      } else if (info.status !== "STARTING" && isEnded) {
        if (info.status === "STOPPED") known.set(id, info);
        else await this.#see(info, stopped(info, await this.#readExit(id)));
      } else {
        log.warn("the sandbox did not survive the restart", { sandbox_id: id, was: info.status });
        await this.#giveUp(info);
      }
    }
    for (const found of [...alive.values(), ...ended.values(), ...kept.values()]) {
      const { sandboxId: id } = found;
      if (this.handOver.unsettled.has(id)) continue;
      log.warn("a sandbox without a row was found and is kept", { sandbox_id: id });
      const info = running(withoutRow(found, nodeId, clock.now()), found);
      if (alive.has(id)) await this.#rows.see(info);
      else if (kept.has(id)) await this.#rows.see(paused(info, this.#now()));
      else await this.#rows.see(stopped(info, await this.#readExit(id)));
    }
    // Before the deadlines: a limit may have been raised while this node was down.
    await this.#lifecycle.applyLimits();
    for (const id of known.keys()) this.#lifecycle.follow(id);
    await this.#rows.compareRefs();
    const reaped = await driver.reap(new Set(known.keys()));
    if (reaped.length > 0) log.warn("ended leftover VM processes", { pids: reaped });
    this.#repairNetworks();
  }

  /**
   * Stops pausing, resuming and ending sandboxes, which the next daemon continues. Those that are
   * being paused keep running.
   */
  close(): Promise<void> {
    this.#demand.close();
    this.#sleep.close();
    return this.#lifecycle.close();
  }

  /** Combines the sandbox's row with the state observed on this host. */
  async #seen(
    info: SandboxInfo,
    alive: ReturnType<typeof byId>,
    kept: ReadonlySet<string>,
  ): Promise<SandboxInfo> {
    const { sandbox_id: id } = info;
    const foreign = this.#foreign.has(id) ? await this.#findForeign(info) : undefined;
    if (foreign !== undefined) return foreign;
    this.#foreign.delete(id);
    const live = alive.get(id);
    if (live !== undefined) return running(info, live);
    const isSaved = (info.status === "PAUSED" || isAsleep(info)) && kept.has(id);
    if (info.status === "STOPPED" || isSaved) return info;
    return stopped(info, await this.#readExit(id));
  }

  async #paused(): Promise<ReturnType<typeof byId>> {
    return byId(await this.#deps.driver.paused());
  }

  /** Stores a state that was found. */
  async #see(before: SandboxInfo, now: SandboxInfo): Promise<void> {
    const { sandbox_id, end } = now;
    if (before.status !== "STOPPED" && now.status === "STOPPED") {
      this.#deps.log.warn("the sandbox's process has ended", { sandbox_id, reason: end?.reason });
    }
    await this.#rows.see(now);
    this.#lifecycle.follow(sandbox_id);
  }

  /** Called when a VM process has exited. The sandbox may no longer use that process. */
  async #onEnd(sandboxId: string, pid: number): Promise<void> {
    if (this.#starts.has(sandboxId)) return void this.#early.set(sandboxId, pid);
    await this.#queue.run(sandboxId, async () => {
      const info = this.#rows.known.get(sandboxId);
      if (info?.status !== "RUNNING" || info.pid !== pid) return;
      await this.#see(info, stopped(info, await this.#readExit(sandboxId)));
    });
  }

  #readExit(sandboxId: string): Promise<SandboxEnd> {
    return endSeen(this.#deps.driver, sandboxId, this.#now());
  }

  /** @throws AppError sandbox_not_found */
  measure(idOrName: string): Promise<SandboxStats> {
    return this.#meter.measure(this.#rows.find(this.resolveId(idOrName)));
  }

  /** Unlike a sandbox that this node has lost, a deleted one must not come back from its copies. */
  async #destroy(sandboxId: string, end: SandboxEnd): Promise<void> {
    const info = this.#rows.find(sandboxId);
    await this.#rows.durability.of(info)?.beforeDelete(info);
    await this.#delete(sandboxId, end);
  }

  /** Ends the sandbox and deletes it. Its record keeps the reason, and its log, for a while. */
  async #delete(sandboxId: string, end: SandboxEnd): Promise<void> {
    const { foreignSandboxes, driver, ended } = this.#deps;
    const info = this.#rows.find(sandboxId);
    await this.#beforeProcessEnds(sandboxId);
    if (this.#foreign.has(sandboxId) && foreignSandboxes !== undefined)
      await foreignSandboxes.stop(sandboxId);
    else await driver.stop(sandboxId, { onLog: (log) => ended.keepLog(sandboxId, log) });
    await this.#rows.forget(sandboxId, info.end ?? end);
    this.#foreign.delete(sandboxId);
    this.#meter.forget(sandboxId);
    this.#lifecycle.follow(sandboxId);
  }

  /** An error with one sandbox, its driver or a full disk does not affect the others. */
  async #giveUp(info: SandboxInfo): Promise<void> {
    const { sandbox_id } = info;
    if (info.status === "STARTING") {
      // The VM may be running, and the driver would wait for its exit before it gives a reason.
      this.#rows.known.set(sandbox_id, info);
      return this.#undo(sandbox_id);
    }
    const end = info.end ?? (await this.#readExit(sandbox_id));
    this.#rows.known.set(sandbox_id, info);
    try {
      await this.#delete(sandbox_id, end);
    } catch (error) {
      this.#deps.log.error("the sandbox could not be ended", {
        sandbox_id,
        reason: errorText(error),
      });
      this.#rows.known.set(sandbox_id, stopped(info, end));
    }
  }

  /** Returns undefined unless another driver started the sandbox. */
  async #findForeign(info: SandboxInfo): Promise<SandboxInfo | undefined> {
    try {
      const foreign = await this.#deps.foreignSandboxes?.find(info.sandbox_id);
      return foreign && foreignState(info, foreign);
    } catch (error) {
      // The owner is unknown, which is no reason to end the sandbox.
      return { ...info, status: "RUNNING", note: `its folder cannot be read: ${errorText(error)}` };
    }
  }

  /** If the disk is full, the next check removes the row. */
  async #undo(sandboxId: string): Promise<void> {
    try {
      await this.#deps.driver.stop(sandboxId);
      await this.#rows.forget(sandboxId);
    } catch (error) {
      const fields = { sandbox_id: sandboxId, err: error };
      this.#deps.log.warn("a failed start could not be undone yet", fields);
    }
  }

  #now(): string {
    return timestampNow(this.#deps.clock);
  }
}
