/**
 * The owner of a sandbox's start. Each kind of start stores its wanted state in the sandbox's row,
 * and then executes the steps of `nextStep`. A queue continues the starts that a crash, a pause, a
 * move or a failure has interrupted.
 */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  assertBootConfirmed,
  assertIdleStartable,
  assertMainStartable,
  assertStartable,
  errorText,
  fromMainCommand,
  isAppError,
  isBootUnconfirmed,
  nextStep,
  replaceStart,
  sandboxKeys,
  timestampNow,
  toErrorCode,
  toFailureFields,
  toMainCommand,
  toStartedMain,
  toWantedOfCreation,
  toWantedOfRollback,
  undoesBoot,
  wantsRestart,
  withEnvironment,
  withPurposeSettings,
  withoutFields,
  withoutUndefined,
  type CallContext,
  type ForkSandboxRequest,
  type ForkedSandbox,
  type GuestAccess,
  type GuestProcess,
  type MainState,
  type Observed,
  type ResumeSandboxRequest,
  type ResumedSandbox,
  type RunSandboxRequest,
  type SandboxInfo,
  type StartFailure,
  type StartProcessRequest,
  type StartSandboxRequest,
  type StartStep,
  type Wanted,
} from "../../../domain/index.ts";
import { NOT_YET, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { GuestLeases } from "../leases/guest-leases.ts";
import type { CopiedVolumes } from "../mounts/copied-volumes.ts";
import type { CreatedVolumes } from "../mounts/created-volumes.ts";
import type { ServedMounts } from "../mounts/served-mounts.ts";
import type { StartDisks } from "../mounts/start-disks.ts";
import type { NetworkMembers } from "../networks/network-members.ts";
import type { PacketSwitch } from "../networks/packet-switch.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { RunInput } from "../sandboxes/operations/start.ts";
import type { GuestCommands } from "../sandboxes/guest-commands.ts";
import type { RollbackOrder } from "../sandboxes/operations/sandbox-snapshots.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { TemporaryGuests } from "../sandboxes/temporary-guests.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { StartSources } from "./start-sources.ts";
import { START_RETRY, tryUnattended, type UnattendedDeps } from "./unattended.ts";

const MAX_COMMAND_ERROR_LENGTH = 256;
const FOR_LEASE: Wanted = { state: "idle", cause: "lease", boots_idle: true };

export interface StartsDeps extends UnattendedDeps, NodeDeps<"clock" | "queues"> {
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: Pick<SandboxRpc, "claimSandbox">;
  readonly sources: StartSources;
  readonly createdVolumes: Pick<CreatedVolumes, "provide">;
  readonly copiedVolumes: CopiedVolumes;
  readonly volumeService: Pick<NodeVolumes, "whileSoleUser">;
  readonly disks: StartDisks;
  readonly servedMounts: Pick<ServedMounts, "place" | "fill">;
  readonly leases: Pick<GuestLeases, "whileStarting" | "take">;
  readonly networkMembers: Pick<NetworkMembers, "join" | "announceStart">;
  readonly packets: Pick<PacketSwitch, "connect">;
  readonly commands: GuestCommands;
}

/** One pass over the steps, with what the steps have found. */
interface Attempt {
  readonly attachmentKey?: string | undefined;
  readonly id: string;
  readonly done: Set<StartStep>;
  unlockDisks?: () => void;
  lacksDisk?: boolean;
  /** False if a stop has come before the boot. */
  hasBooted?: boolean;
  guest?: GuestAccess;
  hasCommand?: boolean;
  process?: GuestProcess;
}

export class SandboxStarts {
  readonly #deps: StartsDeps;
  readonly #queue: WorkQueue;
  /** The sandboxes on which a start works now. */
  readonly #busy = new Set<string>();
  /** A creation learns its sandbox's id only after the boot. */
  readonly #creations = new Set<Wanted>();

  constructor(deps: StartsDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.create({
      name: "sandbox-starts",
      concurrency: Infinity,
      retry: START_RETRY,
      isDue: (id) => this.#isInterrupted(id),
      run: (id) => tryUnattended(deps, id, () => this.#continueLater(id)),
    });
  }

  /** Begins to continue interrupted starts. Call this when the node can start sandboxes. */
  watch(): WorkQueue {
    this.#queue.start();
    this.#deps.sandboxes.follow(({ sandbox_id, wanted }) => wanted && this.#queue.add(sandbox_id));
    return this.#queue;
  }

  /** Creates a sandbox on this node. @throws AppError as `SandboxService.run`; nothing is left then */
  create(given: RunSandboxRequest, context: CallContext): Promise<SandboxInfo> {
    const { sandboxes, createdVolumes, sources } = this.#deps;
    return createdVolumes.provide(withPurposeSettings(given), context, async (request) => {
      const wanted = toWantedOfCreation(request, context.caller);
      if (wanted !== undefined) this.#creations.add(wanted);
      // A step that fails after the boot removes the sandbox, so its name stays claimed until then.
      const ended = wanted && new AbortController();
      try {
        const created = await sources.withInput(request, context, (input) =>
          this.#createGuest({ ...input, wanted }, ended?.signal),
        );
        if (wanted === undefined) return created;
        const { sandbox_id: id } = created;
        const run = () => this.#run(id, { isRequested: true });
        await this.#exclusively(id, run).then(leaveOutput, async (error: unknown) => {
          if (sandboxes.find(id)?.status === "PAUSED" || isAppError(error, "project_suspended"))
            return;
          // The caller does not learn the id, and so could not delete the sandbox.
          await sandboxes.remove(id, context.actor).catch(ignoreMissing);
          throw error;
        });
        return sandboxes.find(id) ?? withoutFields(created, "wanted");
      } finally {
        if (wanted !== undefined) this.#creations.delete(wanted);
        ended?.abort();
      }
    });
  }

  /** The copies continue their original's processes, so they need no further step. */
  fork(id: string, request: ForkSandboxRequest): Promise<ForkedSandbox[]> {
    const { sandboxes, copiedVolumes, disks } = this.#deps;
    const withVolumes = copiedVolumes.withForkVolumes;
    return sandboxes.fork(id, { ...request, withVolumes, announceUse: disks.announceUse });
  }

  /** Starts a stopped sandbox, or its pending command. @throws AppError as `SandboxService.start` */
  async start(id: string, { idle, timeout_s }: StartSandboxRequest): Promise<void> {
    const { sandboxes } = this.#deps;
    const state = idle === true ? "idle" : "command";
    const wanted: Wanted = { state, cause: "request", boots_idle: idle, timeout_s };
    await this.#exclusively(id, async () => {
      await this.#store(id, (info) => {
        if (idle === true) assertIdleStartable(info);
        else assertStartable(info);
        return wanted;
      });
      const launches = idle !== true && sandboxes.read(id).spec.main_command !== undefined;
      const attempt = await this.#run(id, { isRequested: true });
      leaveOutput(attempt);
      const { status, wanted: left } = sandboxes.find(id) ?? {};
      // A short command may have stopped the sandbox again.
      const hasStarted = launches
        ? attempt.done.has("launch")
        : attempt.hasBooted === true || status === "RUNNING";
      const isDelayed = left?.state === state && left.cause === "request";
      if (!hasStarted && !isDelayed)
        throw new AppError("wrong_status", `sandbox ${id} was stopped during its start`);
    });
  }

  /** Like `start`, for a caller that reads the main command's output. */
  startMain(id: string, attachmentKey?: string): Promise<GuestProcess> {
    return this.#exclusively(id, async () => {
      await this.#deps.sandboxes.wake(id);
      await this.#store(id, (info) => {
        assertMainStartable(info);
        return { state: "command", cause: "request", boots_idle: true };
      });
      const { process } = await this.#run(id, { isRequested: true, attachmentKey });
      if (process !== undefined) return process;
      throw new AppError("wrong_status", `sandbox ${id} was stopped or paused during its start`);
    });
  }

  /** Stores a new main command for a running guest, and starts it. @throws AppError as `SandboxGuests.start` */
  replaceMain(
    id: string,
    request: StartProcessRequest,
    attachmentKey?: string,
  ): Promise<GuestProcess> {
    const { sandboxes, commands } = this.#deps;
    return this.#exclusively(id, async () => {
      await this.#join(sandboxes.read(id).info);
      const guest = await commands.access(id);
      await commands.prepareMain(id, guest, request);
      const { wanted, undo } = await this.#storeMain(id, guest, request);
      const process = await commands
        .launch(id, guest, request, attachmentKey)
        .catch(async (error: unknown) => {
          // A command that cannot start must not replace the sandbox's own command.
          if (isRefusal(error)) await undo();
          throw error;
        });
      await this.#finish(id, wanted);
      return process;
    });
  }

  /** Does nothing unless the sandbox's restart policy still wants a start. */
  restart(id: string): Promise<void> {
    return this.#exclusively(id, async () => {
      const isStored = await this.#store(id, (info) =>
        wantsRestart(info, this.#deps.clock.now())
          ? { state: "command", cause: "policy" }
          : undefined,
      );
      if (isStored) leaveOutput(await this.#run(id, { isRequested: false }));
    });
  }

  /** `Sandboxes.resume` stores the wanted state, because only its lock decides whether it boots. */
  async resume(id: string, request: ResumeSandboxRequest): Promise<ResumedSandbox> {
    const { sandboxes } = this.#deps;
    if (request.boot !== true && sandboxes.find(id)?.pause_mode !== "filesystem")
      return sandboxes.lifecycle.resume(id, request);
    return this.#exclusively(id, async () => {
      const { sandbox, resumed } = await sandboxes.lifecycle.resume(id, request);
      // A second resume would find the sandbox running, so the queue must retry a failed step.
      if (resumed) leaveOutput(await this.#run(id, { isRequested: false }));
      return { sandbox: withoutFields(sandbox, "wanted"), resumed };
    });
  }

  /**
   * A snapshot without memory lacks the command, and so does a snapshot from before the command's
   * start. A later snapshot has a command that the row takes for pending.
   * @param onMainError called if the rollback has succeeded, but the command has not started
   */
  rollBack(id: string, order: RollbackOrder, onMainError: (error: unknown) => void) {
    const { sandboxes, volumeService } = this.#deps;
    return this.#exclusively(id, async (): Promise<SandboxInfo> => {
      await this.#storeRollback(id);
      const { whileSoleUser } = volumeService;
      const restored = await sandboxes.rollback(id, { ...order, whileSoleUser });
      await this.#run(id, { isRequested: false }).then(leaveOutput, onMainError);
      return restored;
    });
  }

  /** Ends a rollback that a crash has interrupted after the restore. */
  completeRollback(id: string): Promise<void> {
    return this.#exclusively(id, async () => {
      await this.#storeRollback(id);
      leaveOutput(await this.#run(id, { isRequested: false }));
    });
  }

  /** See `TemporaryGuests.lease`. The row's `lease` is the stored form of this wanted state. */
  lease: TemporaryGuests["lease"] = (id, { boots }) => {
    const boot = () => this.#run(id, { isRequested: true, wanted: FOR_LEASE });
    return this.#deps.leases.take(id, boots ? boot : undefined);
  };

  async #continueLater(id: string): Promise<typeof NOT_YET | undefined> {
    const { sandboxes } = this.#deps;
    await this.#exclusively(id, async () => {
      // A lease may have booted the sandbox meanwhile. The start continues after that lease.
      if (sandboxes.find(id)?.lease !== undefined) return;
      leaveOutput(await this.#run(id, { isRequested: false }));
    });
    return this.#isInterrupted(id) ? NOT_YET : undefined;
  }

  /** The new row has the wanted state. A daemon that finds the row before its guest runs removes both. */
  async #createGuest(input: RunInput, keepUntil?: AbortSignal): Promise<SandboxInfo> {
    const { sandboxes, sandboxRpc, copiedVolumes, disks } = this.#deps;
    const { request, startedBy, signal } = input;
    const { volumes, mounts, purpose, main } = request;
    const project = startedBy?.project;
    // The volume's server has locked the disk for its temporary guest.
    const needs = purpose === undefined ? { volumes, mounts, project } : {};
    // The disks are locked within the claim, so that a request that waits for its name holds none.
    const run = async () => {
      const unlockDisks = await disks.lock(needs, { takes: main === undefined });
      try {
        return await copiedVolumes.withSavedVolumes(input, (complete) =>
          sandboxes.run({ ...complete, announceUse: disks.announceUse }),
        );
      } finally {
        unlockDisks();
      }
    };
    // A generated id needs no claim.
    const keys = sandboxKeys({ ...request, project });
    return sandboxRpc.claimSandbox(keys, run, { signal, keepUntil });
  }

  /**
   * Sets the wanted state, and reports whether `decide` has returned such a state.
   * @param decide runs under the sandbox's lock
   */
  async #store(id: string, decide: (info: SandboxInfo) => Wanted | undefined): Promise<boolean> {
    const { sandboxes } = this.#deps;
    let isStored = false;
    const { status } = await sandboxes.note(id, (info) => {
      const wanted = decide(info);
      if (wanted === undefined) return {};
      this.#deps.projectSuspensions?.assertActive(info);
      assertBootConfirmed(info);
      isStored = true;
      return { wanted: replaceStart(info, wanted) };
    });
    // A running guest needs no write yet: `launch` and `stop` write the row before they change the guest.
    if (status !== "RUNNING") await sandboxes.save(id);
    return isStored;
  }

  /** Writes the command, its start and the wanted state at once, so that a crash leaves all or none. */
  async #storeMain(id: string, guest: GuestAccess, request: StartProcessRequest) {
    const { sandboxes, clock } = this.#deps;
    const main_command = toMainCommand(request, sandboxes.running(id).spec.main_command);
    const wanted: Wanted = { state: "command", cause: "request", boots_idle: true };
    let before = sandboxes.running(id);
    await sandboxes.update(id, () => {
      const { info, spec } = (before = this.#requireLaunchable(id));
      // The queue may have completed an interrupted request, which its client now repeats.
      const isRepeated =
        isDeepStrictEqual(spec.main_command, main_command) && info.main?.started_at !== undefined;
      if (isRepeated && guest.mainProcess() !== undefined)
        throw new AppError("wrong_status", `sandbox ${id} runs this main command already`);
      const main = toStartedMain(info, request, timestampNow(clock));
      return {
        spec: { ...withEnvironment(spec, request.env), main_command },
        // Neither the end of a lease nor the stop before that lease may hold the command back.
        fields: {
          main,
          wanted,
          ...(info.lease && { lease: undefined, stop_requested: undefined }),
        },
      };
    });
    const undo = () =>
      sandboxes.update(id, ({ info, spec }) => {
        const { main, lease, stop_requested } = before.info;
        const { containers, main_command } = before.spec;
        // A stop may have replaced the wanted state meanwhile.
        const start = info.wanted === wanted && {
          wanted: before.info.wanted,
          lease,
          stop_requested,
        };
        return {
          spec: withoutUndefined({ ...spec, containers, main_command }),
          fields: { main, ...start },
        };
      });
    return { wanted, undo };
  }

  async #storeRollback(id: string): Promise<void> {
    const { sandboxes } = this.#deps;
    if (sandboxes.running(id).spec.main_command === undefined) return;
    await this.#store(id, toWantedOfRollback);
    await sandboxes.save(id);
  }

  /** Executes steps until the start has finished, must wait, or was replaced by a stop. */
  async #run(
    id: string,
    options: { isRequested: boolean; wanted?: Wanted; attachmentKey?: string | undefined },
  ): Promise<Attempt> {
    const { sandboxes } = this.#deps;
    const attempt: Attempt = { id, attachmentKey: options.attachmentKey, done: new Set() };
    const isStored = options.wanted === undefined;
    try {
      for (;;) {
        const info = sandboxes.findRow(id)?.info;
        const wanted = options.wanted ?? info?.wanted;
        if (info === undefined || info.status === "DELETED" || wanted === undefined) return attempt;
        assertBootConfirmed(info);
        const step = nextStep(wanted, this.#observe(attempt));
        if (step === "finish" && isStored) await this.#finish(id, wanted);
        if (step === "finish" || step === "wait") return attempt;
        // The queue continues such a start.
        if (step === "launch" && options.isRequested && this.#awaitsClient(id, wanted.cause))
          return attempt;
        // A mount may need the locks of the same volumes.
        if (step !== "stop" && step !== "boot") attempt.unlockDisks?.();
        await this.#steps[step](attempt, wanted, info).catch(async (error: unknown) => {
          if (isStored)
            await this.#fail(attempt, { step, error, isRequested: options.isRequested });
          throw error;
        });
        attempt.done.add(step);
      }
    } finally {
      attempt.unlockDisks?.();
    }
  }

  #observe({ id, done, lacksDisk, hasCommand }: Attempt): Observed {
    const { sandboxes } = this.#deps;
    const { info, spec } = sandboxes.read(id);
    const running = sandboxes.isStopping(id) ? "stopping" : "running";
    const command = info.main?.pending === true ? "pending" : "started";
    return {
      guest: info.status === "STOPPED" ? "stopped" : info.status === "PAUSED" ? "paused" : running,
      main: spec.main_command === undefined ? "none" : command,
      done,
      lacksDisk,
      hasCommand,
    };
  }

  readonly #steps: Record<
    StartStep,
    (attempt: Attempt, wanted: Wanted, info: SandboxInfo) => Promise<unknown>
  > = {
    join: (_attempt, _wanted, info) => this.#join(info),

    take_disks: async (attempt, { cause }, info) => {
      const { disks, sandboxes } = this.#deps;
      attempt.unlockDisks = await disks.lock(info, { takes: cause !== "lease" });
      attempt.lacksDisk = await disks.needsNewBoot(attempt.id);
      // The end of a lease must no longer stop the guest.
      if (info.lease) await sandboxes.update(attempt.id, () => ({ fields: { lease: undefined } }));
    },

    stop: async ({ id }, { state, grace_s }) => {
      const { sandboxes } = this.#deps;
      await sandboxes.save(id);
      await (state === "stopped" ? sandboxes.completeStop(id, grace_s) : sandboxes.powerOff(id));
    },

    boot: async (attempt, wanted) => {
      const { sandboxes, disks } = this.#deps;
      const info = await sandboxes.boot(attempt.id, { wanted, announceUse: disks.announceUse });
      attempt.hasBooted = info.status === "RUNNING";
    },

    resume: ({ id }, { timeout_s }) =>
      this.#deps.sandboxes.lifecycle.resume(id, { boot: true, timeout_s }),

    connect: async (attempt) => {
      const { commands, packets } = this.#deps;
      attempt.guest = await commands.open(attempt.id, { resumes: false });
      await packets.connect(attempt.id);
      attempt.hasCommand = await commands.hasMain(attempt.id, attempt.guest);
    },

    mount: async ({ id }, { cause, state }, { main }) => {
      const { servedMounts, sandboxes, commands } = this.#deps;
      const { guest, main_command } = sandboxes.read(id).spec;
      // A guest whose command waits may yet get the disks, so its image only fills empty volumes.
      if (state !== "command" && main !== undefined)
        return guest?.container && servedMounts.fill(id);
      await servedMounts.place(id, { isNew: cause !== "rollback" });
      // `launch` completes the mounts by itself.
      const launches = state === "command" && main_command !== undefined;
      if (launches || !commands.hasServedMounts(id) || this.#awaitsClient(id, cause)) return;
      await commands.completeMounts(id, await commands.open(id, { resumes: false }));
    },

    // The row changes first, so that the command's exit stops the sandbox. After a crash between the
    // two, `connect` finds out whether the command runs.
    launch: async (attempt, _wanted, { main: before }) => {
      const { commands } = this.#deps;
      const { id, guest, attachmentKey } = attempt;
      assert(guest !== undefined, "a launch follows the connection");
      const request = await this.#markStarted(id);
      await commands.prepareMain(id, guest, request).catch(async (error: unknown) => {
        await this.#markFailed(id, before, error);
        throw error;
      });
      attempt.process = await commands
        .launch(id, guest, request, attachmentKey)
        .catch(async (error: unknown) => {
          if (isRefusal(error)) await this.#markFailed(id, before, error);
          throw error;
        });
    },

    adopt: ({ id }) => this.#markStarted(id),
  };

  /** A client can serve host folders only when the creation has told it the sandbox's id. */
  #awaitsClient = (id: string, cause: Wanted["cause"]): boolean =>
    cause === "creation" && this.#deps.commands.listFolders(id).length > 0;

  async #join(info: SandboxInfo): Promise<void> {
    const { networkMembers, sandboxes } = this.#deps;
    const { sandbox_id: id, started_by: actor = "", token_id, project } = info;
    const joins = info.wanted?.joins;
    if (joins === undefined) return;
    const caller = { actor, role: joins.role, token_id, project };
    for (const network of joins.networks ?? [])
      await networkMembers.join(id, network.name, network, { requestId: id, actor, caller });
    await sandboxes.note(id, ({ wanted }) => ({
      wanted: wanted && withoutFields(wanted, "joins", "join_error"),
    }));
  }

  /** Call this under the sandbox's lock. @throws AppError wrong_status */
  #requireLaunchable(id: string) {
    const { sandboxes } = this.#deps;
    const row = sandboxes.running(id);
    if (row.info.wanted?.state !== "stopped" && !sandboxes.isStopping(id)) return row;
    throw new AppError("wrong_status", `sandbox ${id} is being stopped`);
  }

  async #markStarted(id: string): Promise<StartProcessRequest> {
    const { sandboxes, networkMembers, clock } = this.#deps;
    const { main_command } = sandboxes.running(id).spec;
    assert(main_command !== undefined, "only a stored command is started");
    await sandboxes.update(id, () => {
      const { info } = this.#requireLaunchable(id);
      const main = toStartedMain(info, fromMainCommand(main_command), timestampNow(clock));
      // In the guest of a lease, the last stop still holds back the restart policy.
      return { fields: { main, stop_requested: undefined } };
    });
    await networkMembers.announceStart(id);
    return { ...fromMainCommand(main_command), main: true };
  }

  async #markFailed(id: string, before: MainState | undefined, cause: unknown): Promise<void> {
    const detail = errorText(cause).slice(0, MAX_COMMAND_ERROR_LENGTH);
    await this.#deps.sandboxes.update(id, ({ info: { status } }) => {
      // A pause only delays the command.
      const error = status === "PAUSED" ? undefined : { code: toErrorCode(cause), detail };
      return { fields: { main: withoutUndefined({ ...before, pending: true, error }) } };
    });
  }

  async #finish(id: string, finished: Wanted): Promise<void> {
    const { sandboxes } = this.#deps;
    await sandboxes
      .note(id, ({ wanted }) =>
        wanted === finished ? { wanted: undefined, restart_error: undefined } : {},
      )
      .catch(ignoreMissing);
    // No caller has to wait for this write, because the next daemon would come to the same end.
    void sandboxes.save(id);
  }

  async #fail({ id, done }: Attempt, failure: StartFailure): Promise<void> {
    const { sandboxes, clock } = this.#deps;
    const failed = sandboxes.find(id);
    if (failed !== undefined && done.has("boot") && undoesBoot(failed, failure)) {
      const [undone] = await Promise.allSettled([sandboxes.powerOff(id)]);
      // The guest stays, so the queue continues its start.
      if (undone.status === "rejected") return;
    }
    await sandboxes
      .note(id, (info) => toFailureFields(info, failure, clock.now()))
      .catch(ignoreMissing);
    await sandboxes.save(id);
  }

  /** Keeps other starts and the ends of leases from the sandbox. */
  #exclusively<T>(id: string, work: () => Promise<T>): Promise<T> {
    return this.#deps.leases.whileStarting(id, async () => {
      this.#busy.add(id);
      try {
        return await work();
      } finally {
        this.#busy.delete(id);
        if (this.#deps.sandboxes.findRow(id)?.info.wanted)
          this.#queue.addAfter(START_RETRY.firstMs, id);
      }
    });
  }

  #isInterrupted(id: string): boolean {
    const info = this.#deps.sandboxes.findRow(id)?.info;
    if (info === undefined || isBootUnconfirmed(info)) return false;
    const { wanted, status, lease } = info;
    if (wanted === undefined || this.#busy.has(id) || this.#creations.has(wanted)) return false;
    if (this.#deps.projectSuspensions?.holds(info) === true) return false;
    if (wanted.join_error !== undefined) return false;
    if (status === "PAUSED") return wanted.resumes === true || wanted.joins !== undefined;
    return lease === undefined && (status === "RUNNING" || status === "STOPPED");
  }
}

/** Without a reader, the command's output goes only to the log. */
const leaveOutput = ({ process }: Attempt): void => process?.output().leave();

/** After any other error, the guest's response is missing, and the command may be running. */
const isRefusal = (error: unknown): boolean => isAppError(error) && !error.row.retryable;

function ignoreMissing(error: unknown): void {
  if (!isAppError(error, "sandbox_not_found")) throw error;
}
