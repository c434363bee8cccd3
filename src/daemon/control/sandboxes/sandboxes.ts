/** The sandboxes of this host. Finds the sandbox of each request, and runs its operation. */
import {
  AppError,
  ChangeMirror,
  assertCapability,
  hasProcess,
  hasRestartPolicy,
  isAsleep,
  timestampNow,
  toWantedAfterStop,
  withStopNote,
  type DiskUser,
  type LogPart,
  type SandboxInfo,
  type SandboxRequest,
  type SandboxSettings,
  type GuestAccess,
  type StopSandboxRequest,
  resumesOnUse,
} from "../../../domain/index.ts";
import {
  checkpointHolding,
  sandboxHolding,
  type Holding,
  type OwnedHolding,
} from "../quotas/holdings.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { SandboxContext, SandboxesDeps } from "./context.ts";
import { deleteSandbox } from "./operations/deletion.ts";
import { SandboxDurability } from "./durability-hooks.ts";
import { SandboxHandOver } from "./hand-over.ts";
import { pauseForShutdown } from "./operations/host-shutdown.ts";
import { killProcess, watchPendingKills } from "./operations/kill-process.ts";
import { MemoryGuard } from "./background/memory-guard.ts";
import { MemoryWaits } from "./background/memory-waits.ts";
import { noteExit, recoverSandboxes, refreshSandboxes } from "./background/monitor.ts";
import { pauseSandbox } from "./operations/pause.ts";
import { stopSandbox, type StopOrder } from "./operations/stop.ts";
import { PoolDemand } from "./pools/pool-demand.ts";
import { SandboxRegistry } from "./state/registry.ts";
import { RequestGate } from "./access/request-gate.ts";
import { resizeSandbox } from "./operations/resize.ts";
import {
  bootStopped,
  resumeAfterShutdown,
  resumeSandbox,
  wakeSandbox,
} from "./operations/resume.ts";
import type { Reclaimer } from "./admission/memory-admission.ts";
import { SandboxAdmission } from "./admission/sandbox-admission.ts";
import {
  changeEgress,
  changeNetwork,
  watchFilters,
  toLockedAccess,
  type LockedAccess,
} from "./operations/sandbox-network.ts";
import { SandboxSleep } from "./background/sandbox-sleep.ts";
import { planSnapshot, rollBackSandbox, snapshotSandbox } from "./operations/sandbox-snapshots.ts";
import { measureSandbox, measureDisks } from "./sandbox-stats.ts";
import type { TokenRecipient } from "./access/sandbox-tokens.ts";
import type { Operation, Sandbox } from "./state/sandbox.ts";
import { isSignedWith, type SignedFile } from "./access/signed-files.ts";
import { keepStandby } from "./pools/standby.ts";
import { StartSlots } from "./admission/start-slots.ts";
import { forkSandbox, startSandbox, type RunInput } from "./operations/start.ts";
import {
  applyLimits,
  changeDeleteAfter,
  changeTimeout,
  watchDeadlines,
  withIdleEnd,
} from "./background/timeouts.ts";
import { watchPolicies } from "./operations/sandbox-policy.ts";
import { SandboxSuspension } from "./background/suspension.ts";

type Work<R, T> = (
  context: SandboxContext,
  sandbox: Sandbox,
  request: R,
  signal: AbortSignal,
) => Promise<T>;

/**
 * A node with up to 50 sandboxes refreshes them in every round, a node with up to 100 in every
 * second round, and so on.
 */
const SANDBOXES_PER_ROUND = 50;
const MAX_ROUNDS_PER_REFRESH = 4;
/** The node's own uses of a guest that waits for memory are repeated, and some of them hold locks. */
const OWN_USE_WAIT_MS = 30_000;

export class Sandboxes {
  /** The methods of `SandboxService` that change one sandbox. The service offers all of them. */
  readonly lifecycle = {
    setTimeout: this.#locked("update", changeTimeout),
    setDeleteAfter: this.#locked("update", changeDeleteAfter),
    pause: this.#locked("pause", pauseSandbox),
    resume: this.#used("resume", resumeSandbox),
    resize: this.#awake("resize", resizeSandbox),
  };
  readonly boot = this.#locked("start", bootStopped);
  readonly resumeAfterShutdown = this.#locked("resume", resumeAfterShutdown);
  readonly fork = this.#awake("fork", forkSandbox);
  readonly snapshot = this.#awake("snapshot", snapshotSandbox);
  readonly rollback = this.#awake("rollback", rollBackSandbox);
  readonly setNetwork = this.#awake("update", changeNetwork);
  readonly setEgress = this.#awake("update", changeEgress);
  readonly changeSettings = this.#locked(
    "update",
    ({ driver }, sandbox, { client_data, ...settings }: SandboxSettings) => {
      if (hasRestartPolicy(settings)) assertCapability(driver, "restartPolicy");
      // A new policy does not start a sandbox that is stopped.
      const isHeld = settings.restart !== undefined && sandbox.info.status === "STOPPED";
      const spec =
        client_data === undefined ? undefined : { ...sandbox.requireSpec(), client_data };
      return sandbox.commit(
        {
          type: "update",
          fields: {
            ...settings,
            ...(isHeld && { stop_requested: true }),
            ...(isHeld &&
              sandbox.info.wanted?.cause === "policy" && {
                wanted: toWantedAfterStop(sandbox.info),
              }),
            ...(spec && { has_config: true }),
          },
        },
        { spec },
      );
    },
  );
  readonly handOver: SandboxHandOver;
  readonly gate: RequestGate;
  readonly suspension: SandboxSuspension;
  readonly reclaimer: Reclaimer;
  readonly #context: SandboxContext;
  readonly #registry: SandboxRegistry;
  readonly #sleep: SandboxSleep;
  readonly #memoryWaits: MemoryWaits;
  readonly #copiesWithOffset = new WeakMap<SandboxInfo, SandboxInfo>();
  readonly #diskSizes = new ChangeMirror<number>();
  readonly #endListeners: ((sandboxId: string) => Promise<void>)[] = [];
  #deadlines: WorkQueue | undefined;
  #filters: WorkQueue | undefined;
  #policies: WorkQueue | undefined;
  #kills: WorkQueue | undefined;
  #standby: WorkQueue | undefined;
  #memoryGuard: MemoryGuard | undefined;
  #roundsSinceRefresh = 0;

  constructor(deps: SandboxesDeps) {
    this.#registry = new SandboxRegistry(deps);
    this.#context = {
      ...deps,
      registry: this.#registry,
      admission: new SandboxAdmission(deps),
      durability: new SandboxDurability(deps.getDurabilityHooks),
      demand: new PoolDemand(deps),
      // There is one more slot than processors, because a start also waits for the disk.
      startSlots: new StartSlots(deps.clock, deps.cpuCount + 1),
      sightings: new ChangeMirror(),
      beforeProcessEnds: async (id) => {
        for (const listener of this.#endListeners) await listener(id);
      },
    };
    this.#sleep = new SandboxSleep(this.#context);
    this.#memoryWaits = new MemoryWaits(this.#context);
    this.handOver = new SandboxHandOver(this.#context);
    this.suspension = new SandboxSuspension(this.#context);
    this.gate = new RequestGate(deps.clock);
    this.reclaimer = this.#sleep;
    this.#registry.follow((sandbox) => this.#context.admission.noteChange(sandbox));
    deps.driver.sleep?.onDemand(async (id) => this.#endSleep(this.#registry.require(id)));
    deps.driver.watchExits?.((id, pid) => {
      const sandbox = this.#registry.get(id);
      if (sandbox !== undefined) void noteExit(this.#context, sandbox, pid);
    });
  }

  /**
   * Finds the sandboxes of the last run.
   * @param claimMoving takes the sandboxes of unsettled moves, before the host is examined
   */
  async recover(claimMoving?: () => Promise<void>): Promise<void> {
    await this.#registry.load();
    await claimMoving?.();
    await recoverSandboxes(this.#context);
    this.suspension.start();
    this.#deadlines = watchDeadlines(this.#context);
    this.#filters = watchFilters(this.#context);
    this.#policies = watchPolicies(this.#context);
    this.#kills = watchPendingKills(this.#context);
    this.#memoryWaits.follow();
    const { memoryBrake: brake } = this.#context;
    this.#memoryGuard =
      brake && new MemoryGuard(this.#context, brake, this.#sleep, this.#memoryWaits);
  }

  /** Call this when the node can start sandboxes. */
  keepStandby(): void {
    this.#standby = keepStandby(this.#context);
  }

  /** Call this when the node has other base snapshots. */
  renewStandby(): void {
    this.#standby?.add();
  }

  /** Like `keepStandby`, for the sandboxes that wait for memory. */
  continueWaiting(): void {
    this.#memoryWaits.queue.start();
  }

  /** Calls the listener for each sandbox now, and after each of its changes. */
  follow(listener: (info: SandboxInfo) => unknown): void {
    this.#registry.follow(({ info }) => void listener(info));
  }

  isHostStopping = (): boolean => this.#context.isHostStopping === true;

  pauseForShutdown = (onProgress: () => void, options?: { hostStays: boolean }) =>
    pauseForShutdown(this.#context, onProgress, options);

  /**
   * Ends the work on sandboxes. A pause that is under way is aborted, and its sandbox keeps
   * running.
   */
  close(): Promise<void> {
    this.#context.demand.close();
    this.#sleep.close();
    void this.suspension.queue.stop();
    // The queues' runs may be waiting for the lock of a sandbox.
    const queues = [
      this.#deadlines,
      this.#filters,
      this.#policies,
      this.#kills,
      this.#standby,
      this.#memoryGuard?.queue,
      this.#memoryWaits.queue,
    ];
    for (const queue of queues) void queue?.stop();
    return this.#registry.close();
  }

  /**
   * A node with many sandboxes refreshes less often, which is safe because drivers report exits at
   * once.
   */
  async round(): Promise<void> {
    this.#memoryGuard?.refresh();
    const needed = this.#registry.all().length / SANDBOXES_PER_ROUND;
    if (++this.#roundsSinceRefresh < Math.min(needed, MAX_ROUNDS_PER_REFRESH)) return;
    this.#roundsSinceRefresh = 0;
    return this.refresh();
  }

  async refresh(): Promise<void> {
    try {
      await refreshSandboxes(this.#context);
    } finally {
      this.#filters?.addAll();
    }
  }

  applyLimits = (): Promise<void> => applyLimits(this.#context);

  /** A deletion, a pause and a rollback wait for the listener, which must not reject. */
  beforeProcessEnds(listener: (sandboxId: string) => Promise<void>): void {
    this.#endListeners.push(listener);
  }

  run = (input: RunInput): Promise<SandboxInfo> => startSandbox(this.#context, input);

  killProcess = async (idOrName: string, pid: number): Promise<void> =>
    killProcess(this.#context, this.#registry.require(idOrName), pid);

  planSnapshot = (id: string) => planSnapshot(this.#context, this.running(id));

  /**
   * Aborts a start, a pause or a resume, and waits for any other operation.
   * @param by who requested the removal
   * @param withVolumes whether its anonymous volumes are deleted as well
   * @throws AppError sandbox_not_found
   */
  async remove(idOrName: string, by?: string, withVolumes?: boolean): Promise<void> {
    const sandbox = this.#registry.require(idOrName);
    const detail = by === undefined ? {} : { detail: `deleted by ${by}` };
    if (sandbox.operation !== undefined) {
      const reason = new AppError("sandbox_not_found", `sandbox ${sandbox.id} is being deleted`);
      void sandbox.interrupt("deletion", reason);
    }
    await sandbox.run("delete", () => {
      const at = timestampNow(this.#context.clock);
      return deleteSandbox(
        this.#context,
        sandbox,
        { reason: "killed", ...detail, at },
        withVolumes,
      );
    });
    await this.#context.cleanupPlans.awaitCleanup(sandbox.id);
  }

  /** Stops a sandbox for its user, which also ends an unfinished start. @throws AppError as `SandboxService.stop` */
  stop = (id: string, request: StopSandboxRequest): Promise<void> =>
    this.#stop(id, { ...request, endsStart: true });

  /** Powers a guest off at once, for the node's own purposes, and holds back its `delete_when`. */
  powerOff = (id: string): Promise<void> =>
    this.#stop(id, { grace_s: 0, keep: true, endsStart: false });

  /** Completes a user's stop that a crash or a shutdown has interrupted. */
  completeStop = (id: string, grace_s = 0): Promise<void> =>
    this.#stop(id, { grace_s, isSignalled: true, endsStart: false });

  async #stop(id: string, order: StopOrder): Promise<void> {
    await stopSandbox(this.#context, this.#registry.require(id), order, () => this.openGuest(id));
  }

  /**
   * Connects to a guest, which may still lack its networks and served volumes.
   * @throws AppError as `wake`; wrong_status, sandbox_unavailable, driver_unsupported
   */
  async openGuest(id: string, options?: { readonly resumes?: boolean }): Promise<GuestAccess> {
    const { driver } = this.#context;
    await this.wake(id, options);
    this.running(id);
    assertCapability(driver, "guestAccess");
    return driver.guest(id);
  }

  /**
   * Prepares a use of what runs in a sandbox: wakes a sleeping sandbox, and resumes a paused
   * sandbox with `auto_resume`, or after its host's shutdown. Waits for a resume that is under way,
   * and for the end of a pause for memory.
   * @throws AppError sandbox_not_found, and as `resume`
   */
  async wake(idOrName: string, { resumes = true } = {}): Promise<void> {
    const sandbox = this.#registry.require(idOrName);
    this.#context.projectSuspensions?.assertActive(sandbox.info);
    await this.#endSleep(sandbox, resumes ? undefined : OWN_USE_WAIT_MS);
    if (!resumes) return;
    if (sandbox.operation === "resume") await sandbox.untilOperationEnds();
    const { status, auto_resume_timeout_s, shutdown_pause } = sandbox.info;
    const isPaused = status === "PAUSED" || sandbox.operation === "pause";
    if (!isPaused || !resumesOnUse(sandbox.info)) return;
    await this.lifecycle.resume(sandbox.id, {
      timeout_s: shutdown_pause ? undefined : auto_resume_timeout_s,
    });
  }

  /** Holds back the sandbox's idle timeout. @returns the function that ends the use */
  beginUse = (idOrName: string): (() => void) =>
    this.#registry.find(idOrName)?.idleTimer.beginUse() ?? (() => undefined);

  /**
   * Changes fields, and the stored request that later commands and starts use. Does nothing for a
   * sandbox that is gone.
   * @throws AppError catalog_degraded
   */
  async update(
    id: string,
    change: (current: ReturnType<Sandboxes["read"]>) => {
      readonly fields: Partial<SandboxInfo>;
      readonly spec?: SandboxRequest;
    },
  ): Promise<void> {
    const sandbox = this.#registry.find(id);
    await sandbox?.lock("update", async () => {
      if (sandbox.info.status === "DELETED") return;
      const { fields, spec } = change(this.read(id));
      await sandbox.commit({ type: "update", fields }, { spec });
    });
  }

  /**
   * Changes fields at once, even if the catalog cannot be written. `save` or the row's next write
   * stores them.
   * @throws AppError sandbox_not_found
   */
  async note(
    id: string,
    change: (info: SandboxInfo) => Partial<SandboxInfo>,
  ): Promise<SandboxInfo> {
    const sandbox = this.#registry.require(id);
    return sandbox.run("update", async () =>
      sandbox.note({ type: "update", fields: change(sandbox.info) }),
    );
  }

  /** Never rejects: a failed write is repeated later. */
  save = async (id: string): Promise<void> => this.#registry.get(id)?.trySave();

  /** Runs work that changes what a sandbox may reach. @throws AppError sandbox_not_found */
  async changeAccess<T>(id: string, work: (access: LockedAccess) => Promise<T>): Promise<T> {
    const sandbox = this.#registry.require(id);
    return sandbox.run("update", () => work(toLockedAccess(this.#context, sandbox)));
  }

  /** Like `running`, in any state. */
  read(id: string): { readonly info: SandboxInfo; readonly spec: SandboxRequest } {
    const sandbox = this.#registry.require(id);
    return { info: sandbox.info, spec: sandbox.requireSpec() };
  }

  /** Newest first. @param ids only those of them that exist */
  list(ids?: readonly string[]): readonly SandboxInfo[] {
    const infos = this.#registry.listed(ids).map(this.#describe);
    return infos.length < 2 ? infos : infos.sort((a, b) => (a.created_at < b.created_at ? 1 : -1));
  }

  /** Like `list`, for those that name the volume in any way, or without a key any volume. */
  listByVolume = (key?: string): readonly SandboxInfo[] =>
    this.list(this.#registry.byVolume.list(key));

  /** Finds a sandbox of `list` by its id or name. */
  find(idOrName: string): SandboxInfo | undefined {
    const sandbox = this.#registry.find(idOrName);
    return sandbox && this.#describe(sandbox);
  }

  readonly #describe = (sandbox: Sandbox): SandboxInfo => {
    const { driver, durability } = this.#context;
    const { id, info } = sandbox;
    const offset = hasProcess(info) ? driver.clockOffset?.(id) : undefined;
    let shown = offset === undefined ? info : this.#withClockOffset(info, offset);
    const damage = driver.layers?.findWarning(id);
    if (damage !== undefined)
      shown = { ...shown, warning: [info.warning ?? [], damage].flat().join("; ") };
    return withStopNote(durability.describe(withIdleEnd(this.#context, sandbox, shown)));
  };

  /** Several periodic passes list all sandboxes, and the copies would be most of their cost. */
  #withClockOffset(info: SandboxInfo, clock_offset_ms: number): SandboxInfo {
    const known = this.#copiesWithOffset.get(info);
    if (known?.clock_offset_ms === clock_offset_ms) return known;
    const copy = { ...info, clock_offset_ms };
    this.#copiesWithOffset.set(info, copy);
    return copy;
  }

  /** Counts the processors of all sandboxes that have a process. */
  countVcpus = (): number => this.#registry.vcpus;

  startingIds = (): string[] =>
    this.#registry.all().flatMap(({ id, state }) => (state.kind === "starting" ? id : []));

  /** Lists the sandboxes that were deleted within the last day, newest first. */
  ended(): readonly SandboxInfo[] {
    return this.#context.ended.list().filter((info) => !this.#isReplaced(info));
  }

  /** Finds a sandbox of `ended` by its id, or the newest one with that name. */
  findEnded(idOrName: string): SandboxInfo | undefined {
    return this.#context.ended.find(idOrName, (info) => !this.#isReplaced(info));
  }

  #isReplaced = (info: SandboxInfo) => this.#registry.listed([info.sandbox_id]).length > 0;

  /** Reads the kept log of a deleted sandbox. */
  endedLog = (sandboxId: string): Promise<LogPart> => this.#context.ended.log(sandboxId);

  /** Call this regularly, because a node may go without a deletion for weeks. */
  trimEnded = (): Promise<void> => this.#context.ended.trim();
  /** Returns the id of this node's sandbox with that id or name, or else the text itself. */
  resolveId = (idOrName: string): string => this.#registry.find(idOrName)?.id ?? idOrName;
  isStopped = (id: string): boolean => this.#registry.find(id)?.row.info.status === "STOPPED";
  isStopping = (id: string): boolean => (this.#registry.get(id)?.stops ?? 0) > 0;
  running = (id: string) => this.#registry.require(id).requireRunning();
  measure = async (id: string) => measureSandbox(this.#context, this.#registry.require(id));
  heldTokens = (id: string) => this.#registry.require(id).heldTokens();
  tokens = async (id: string, recipient: TokenRecipient) =>
    this.#registry.require(id).issueTokens(recipient);

  /** Returns the id of the usable sandbox with whose token the request was signed. */
  findSigner = (signed: SignedFile): string | undefined =>
    this.#registry
      .listed()
      .filter(({ info }) => info.status === "RUNNING" || info.status === "PAUSED")
      .find((sandbox) => sandbox.heldTokens().some(({ envd }) => isSignedWith(envd, signed)))?.id;

  /** Lists what the sandboxes and their checkpoints take of quotas, as of `measureDisks`. */
  holdings(): OwnedHolding[] {
    return this.#registry.listed().flatMap(({ row: { info }, diskBytes }) => {
      const all = [sandboxHolding(info, diskBytes), ...this.#listCheckpoints(info)];
      return all.map(({ key, amounts }) => ({ key, amounts, project: info.project }));
    });
  }

  /** Like `holdings`, as `OwnHoldings` needs them. */
  sumHoldings(project: string, claimedKeys: ReadonlySet<string>): Holding[] {
    const { byProject } = this.#registry;
    const durable = this.#registry.listed(byProject.listDurableIds(project));
    return [
      ...byProject.listHoldings(project, claimedKeys),
      ...durable.flatMap(({ row }) => this.#listCheckpoints(row.info)),
    ];
  }

  #listCheckpoints(info: SandboxInfo): Holding[] {
    const { size_bytes } = this.#context.durability.describe(info).checkpoint ?? {};
    return size_bytes === undefined ? [] : [checkpointHolding(info.sandbox_id, size_bytes)];
  }

  /** Measures the disks that may have changed. A sleeping sandbox has the status PAUSED here. */
  async measureDisks(project?: string): Promise<(DiskUser & Pick<SandboxInfo, "status">)[]> {
    const users = [];
    const ids = project === undefined ? undefined : this.#registry.byProject.listIds(project);
    const sandboxes = this.#registry.listed(ids);
    await measureDisks(this.#context, sandboxes, this.#diskSizes);
    for (const sandbox of sandboxes) {
      const { id, info, state } = sandbox;
      if (state.kind === "starting") continue;
      const status = isAsleep(info)
        ? "PAUSED"
        : state.kind === "restarting"
          ? "STOPPED"
          : info.status;
      const bytes = sandbox.diskBytes ?? 0;
      users.push({ kind: "sandbox", id, project: info.project, bytes, status });
    }
    return users;
  }

  /** Also knows the sandboxes that are not listed yet. */
  findProject = (id: string): string | undefined => this.#registry.get(id)?.info.project;
  /** The last measurement. */
  findDiskBytes = (id: string): number | undefined => this.#registry.get(id)?.diskBytes;
  /** Undefined while the sandbox moves, and for a sandbox that is not listed. */
  findSettled(id: string): SandboxInfo | undefined {
    const [sandbox] = this.#registry.listed([id]);
    return sandbox?.state.kind === "leaving" ? undefined : sandbox?.info;
  }

  findRow = (id: string) => this.#registry.get(id)?.row;

  /** Measures the files that only this sandbox has; 0 if its driver cannot. */
  measureDisk = async ({ sandbox_id }: SandboxInfo): Promise<number> =>
    (await this.#registry.get(sandbox_id)?.measureDisk()) ?? 0;

  uses = (templateId: string): boolean => this.#context.refs.count(templateId) > 0;

  /**
   * Reports whether any sandbox uses that generation of the template's replica. A sandbox without a
   * known generation counts as a user. A sandbox that runs on a snapshot does not, because it needs
   * none of the template's files.
   */
  runsOn(templateId: string, generation: number): boolean {
    const isUser = ({ info }: Sandbox) =>
      info.template_id === templateId &&
      info.snapshot_id === undefined &&
      (info.generation ?? generation) === generation;
    return this.#registry.listed().some(isUser);
  }

  /** Makes a method that runs the work under the lock of the sandbox with that id or name. */
  #locked<R, T>(operation: Operation, work: Work<R, T>) {
    return async (idOrName: string, request: R): Promise<T> => {
      const sandbox = this.#registry.require(idOrName);
      return sandbox.run(operation, (signal) => work(this.#context, sandbox, request, signal));
    };
  }

  /** Like `#used`, for work that needs the sandbox's process. */
  #awake<R, T>(operation: Operation, work: Work<R, T>) {
    return this.#used<R, T>(operation, async (context, sandbox, request, signal) => {
      if (operation !== "update") context.projectSuspensions?.assertActive(sandbox.info);
      await wakeSandbox(context, sandbox, signal);
      return work(context, sandbox, request, signal);
    });
  }

  /** Like `#locked`, for work that counts as a use. */
  #used<R, T>(operation: Operation, work: Work<R, T>) {
    return async (idOrName: string, request: R): Promise<T> => {
      const sandbox = this.#registry.require(idOrName);
      void sandbox.interrupt("use");
      const endUse = sandbox.idleTimer.beginUse();
      try {
        while (this.#memoryWaits.holds(sandbox)) await this.#memoryWaits.untilOver(sandbox);
        return await sandbox.run(operation, (signal) =>
          work(this.#context, sandbox, request, signal),
        );
      } finally {
        endUse();
      }
    };
  }

  /** A sandbox that is awake is used without its lock. */
  async #endSleep(sandbox: Sandbox, waitMs?: number): Promise<void> {
    while (this.#memoryWaits.holds(sandbox)) await this.#memoryWaits.untilOver(sandbox, waitMs);
    sandbox.readings.idle?.idleness.noteUse(this.#context.clock.monotonic());
    if (sandbox.operation !== "sleep" && !isAsleep(sandbox.info)) return;
    void sandbox.interrupt("use");
    await sandbox.run("resume", (signal) => wakeSandbox(this.#context, sandbox, signal));
  }
}
