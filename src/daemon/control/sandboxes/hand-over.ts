/** The steps by which a sandbox leaves this node or arrives here. control/ownership calls them. */
import {
  CHECKPOINT_COPY,
  AppError,
  SANDBOX_STATES,
  originSnapshotId,
  errorText,
  hasProcess,
  isAsleep,
  pickFields,
  timestampNow,
  toSandboxModel,
  transition,
  withoutFields,
  type DriverSandbox,
  type DriverVolume,
  type LocalWrite,
  type SandboxEvent,
  type SandboxInfo,
  type SandboxRequest,
  type Sighting,
  assertMovable,
} from "../../../domain/index.ts";
import { upgradeSandbox } from "../../../migrations/sandboxes/sandbox-forms.ts";
import { assertHostStays } from "./admission/host-stopping.ts";
import type { SandboxContext } from "./context.ts";
import { explainSighting, giveUpMissing, noteExit } from "./background/monitor.ts";
import { markForResume } from "./operations/host-shutdown.ts";
import { surveyHost } from "./operations/host-survey.ts";
import { suspendGuest } from "./operations/pause.ts";
import { networkFacts } from "./operations/sandbox-network.ts";
import type { SandboxRow } from "./state/sandbox-row.ts";
import { notFoundError, type Sandbox } from "./state/sandbox.ts";
import { toRestrictedGuest } from "../deps/node-guest.ts";

type MovableRow = SandboxRow & { readonly spec: SandboxRequest };

/** Binding that protects the snapshot of a sandbox that is moving to this node. */
const MOVE_TARGET = "move_target";

/** What is kept of a sandbox that another node has taken over. The copy has no timeout. */
const STALE_COPY_FIELDS = [
  ...(["project", "template_id", "generation", "snapshot_id", "node_id", "labels"] as const),
  ...(["cpu_count", "memory_mib", "max_cpu_count", "max_memory_mib", "limits"] as const),
  ...(["started_by", "token_id", "network", "inherited_network", "pause_mode"] as const),
  ...(["requested_limits", "project_policy", "hide_localhost", "served_volumes"] as const),
];

const toRef = (info: SandboxInfo, binding_type: string) => ({
  snapshot_id: originSnapshotId(info),
  sandbox_id: info.sandbox_id,
  binding_type,
});

export class SandboxHandOver {
  readonly #context: SandboxContext;

  constructor(context: SandboxContext) {
    this.#context = context;
  }

  /** Runs work under the sandbox's lock, if the sandbox exists. The steps below need this lock. */
  lock<T>(sandboxId: string, work: () => Promise<T>): Promise<T> {
    const { registry } = this.#context;
    const sandbox = registry.get(sandboxId);
    if (sandbox === undefined) return work();
    // Another sandbox may have got the id during the wait.
    return sandbox.lock("transfer", () =>
      registry.get(sandboxId) === sandbox ? work() : this.lock(sandboxId, work),
    );
  }

  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable */
  read(idOrName: string): MovableRow {
    const sandbox = this.#context.registry.require(idOrName);
    const { id, info, row } = sandbox;
    sandbox.assertNotStopping();
    assertMovable(info);
    const { spec, tokens } = row;
    if (spec !== undefined) return { info, spec, tokens };
    const why = "the request that started it is lost";
    throw new AppError("sandbox_unavailable", `sandbox ${id} cannot be moved now: ${why}`);
  }

  /**
   * Unlike `read`, accepts a sandbox with a note, because its disk may still be readable.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable
   */
  readForBackup(sandboxId: string): MovableRow {
    const { info, row } = this.#require(sandboxId);
    const { spec, tokens } = row;
    if (info.status === "STARTING" || info.status === "DELETED")
      throw new AppError("wrong_status", `it is ${info.status}`);
    if (spec !== undefined) return { info, spec, tokens };
    throw new AppError("sandbox_unavailable", "the request that started it is lost");
  }

  /** Begins the last round of a move. `keep` or `release` must follow, and then `settle`. */
  leave(row: MovableRow, to: string): void {
    const { registry } = this.#context;
    // After a crash, only the sandbox's folder may be left.
    const sandbox = registry.get(row.info.sandbox_id) ?? registry.add(row, { kind: "left", to });
    if (SANDBOX_STATES[sandbox.state.kind].accepts.includes("leave")) {
      void sandbox.record({ type: "leave" });
    }
  }

  /** Frees the id of a sandbox that has left or has not arrived, once its folder is gone. */
  settle = (sandboxId: string): void => this.#context.registry.dropMoved(sandboxId);

  /** @throws AppError daemon_draining */
  assertHostStays = (): void => assertHostStays(this.#context);

  /** See `suspendGuest`. */
  async suspend(sandboxId: string, signal: AbortSignal): Promise<void> {
    await suspendGuest(this.#context, this.#require(sandboxId), signal);
  }

  /** @throws AppError daemon_draining, and as `RuntimeDriver.resume`, also if `beforeRun` fails */
  async resume(
    { info, spec }: MovableRow,
    options: { signal: AbortSignal; beforeRun?: () => Promise<void> },
  ): Promise<DriverSandbox> {
    this.assertHostStays();
    this.#context.projectSuspensions?.assertActive(info);
    const guest = toRestrictedGuest(this.#context, spec, info);
    return this.#context.driver.resume({ sandboxId: info.sandbox_id, guest }, options);
  }

  /** Shows users why a leaving sandbox cannot be used. */
  async note(sandboxId: string, note: string): Promise<void> {
    const sandbox = this.#context.registry.get(sandboxId);
    if (sandbox?.state.kind !== "leaving") return;
    await sandbox.record({ type: "update", fields: { note } });
  }

  /** Continues a sandbox whose move has failed. Its deadline stays as it was. */
  async keep(row: MovableRow, signal: AbortSignal): Promise<void> {
    const sandbox = this.#context.registry.get(row.info.sandbox_id);
    if (sandbox?.state.kind !== "leaving") return;
    // An earlier call may have left the sandbox paused, which the move's row does not show.
    const sighting = await this.#continue({ ...row, info: sandbox.info }, signal);
    const events = sighting ? await this.#explain(sandbox.info, sighting) : [];
    await sandbox.record({ type: "cancel" }, ...events);
    if (sighting === undefined) await giveUpMissing(this.#context, sandbox);
  }

  /** Removes the row of a sandbox that another node owns now. May be repeated. */
  async release(sandboxId: string, to: string): Promise<void> {
    const [sandbox] = this.#context.registry.listed([sandboxId]);
    await sandbox?.commit({ type: "depart", to });
  }

  /**
   * Takes the id and the name of an arriving sandbox, until `settle`.
   * @throws AppError sandbox_already_exists
   */
  expect(info: SandboxInfo, spec?: SandboxRequest): void {
    // The proxy needs the request, because the guest runs before `adopt`.
    const sandbox = this.#context.registry.claim({ info, spec }, { kind: "arriving" });
    sandbox.targetRef = toRef(info, MOVE_TARGET);
  }

  /**
   * Keeps the template of an arriving sandbox.
   * @throws AppError snapshot_not_found, snapshot_deleting
   */
  async protectTemplate(info: SandboxInfo): Promise<void> {
    const ref = toRef(info, MOVE_TARGET);
    this.#require(info.sandbox_id).targetRef = ref;
    await this.#context.refs.acquire(ref, "driver");
  }

  /** Keeps the template of a checkpoint. @throws AppError snapshot_not_found, snapshot_deleting */
  async protectCopy(recordId: string, info: SandboxInfo): Promise<void> {
    const { checkpointRefs } = this.#context.registry;
    const before = checkpointRefs.get(recordId);
    if (before?.snapshot_id === originSnapshotId(info)) return;
    this.noteCopy(recordId, info);
    try {
      await this.#context.refs.acquire(toRef(info, CHECKPOINT_COPY), "driver");
    } catch (error) {
      if (before === undefined) checkpointRefs.delete(recordId);
      else checkpointRefs.set(recordId, before);
      throw error;
    }
  }

  /** Like `protectCopy`, for a checkpoint whose ref an earlier daemon has stored. */
  noteCopy(recordId: string, info: SandboxInfo): void {
    this.#context.registry.checkpointRefs.set(recordId, toRef(info, CHECKPOINT_COPY));
  }

  async releaseCopy(recordId: string): Promise<void> {
    const { registry } = this.#context;
    if (registry.checkpointRefs.delete(recordId)) await registry.compareRefs();
  }

  /**
   * Ends the guest of a sandbox that another node has taken over, and moves its files to a new
   * paused or stopped sandbox. The new sandbox has no timeout, and never resumes automatically.
   * `release` must follow. The call may be repeated.
   */
  async setAside(
    sandboxId: string,
    names: Pick<SandboxInfo, "sandbox_id" | "name" | "volumes">,
    volumes: readonly DriverVolume[],
    signal: AbortSignal,
  ): Promise<void> {
    const { registry, driver, clock, log } = this.#context;
    const { info, spec } = this.#require(sandboxId).row;
    if (hasProcess(info)) {
      await this.suspend(sandboxId, signal).catch((err: unknown) => {
        signal.throwIfAborted();
        log.warn("only the disk of an outdated copy is kept", { sandbox_id: sandboxId, err });
      });
    }
    await driver.moves?.rename(sandboxId, names.sandbox_id, volumes);
    const isPaused = (await driver.paused()).some(
      (sandbox) => sandbox.sandboxId === names.sandbox_id,
    );
    if (registry.listed([names.sandbox_id]).length > 0) return;
    const at = timestampNow(clock);
    const copy: SandboxInfo = {
      ...pickFields(info, STALE_COPY_FIELDS),
      ...names,
      status: isPaused ? "PAUSED" : "STOPPED",
      end: info.end ?? { reason: "node_lost", detail: "another node has taken it over", at },
      ports: {},
      timings: {},
      created_at: at,
      stale_copy_of: sandboxId,
    };
    const aside = registry.add({ info: copy }, { kind: "arriving" });
    await aside.run("transfer", () => this.#arrive(aside, { info: copy, spec }, []));
  }

  /**
   * Makes an imported sandbox a sandbox of this node. Resumes it if it ran before, unless `resumed`
   * says that it runs already.
   * @param options.local rows to write in the same batch
   * @throws AppError catalog_degraded; the call may be repeated
   */
  async adopt(
    row: MovableRow,
    options: {
      readonly resumed: DriverSandbox | undefined;
      readonly local: readonly LocalWrite[];
      readonly signal: AbortSignal;
    },
  ): Promise<SandboxInfo> {
    const { resumed, local, signal } = options;
    const sandbox = this.#require(row.info.sandbox_id);
    if (sandbox.state.kind !== "arriving") return sandbox.info;
    const here = {
      ...withoutFields(row.info, "pid"),
      ...networkFacts(row.spec, this.#context),
      ports: isAsleep(row.info) ? row.info.ports : {},
    };
    let events: SandboxEvent[] = [];
    // A shutdown may have paused the resumed guest again.
    if (resumed !== undefined && !this.#context.isHostStopping)
      events = [{ type: "run", found: resumed }];
    else if (hasProcess(here))
      events = await this.#explain(here, await this.#continue(row, signal));
    const now = this.#context.clock.now();
    const { info } = events.reduce((at, event) => transition(at, event, now), toSandboxModel(here));
    // Moves, checkpoints, backups and the bucket all end here.
    const upgraded = upgradeSandbox({ info, spec: row.spec });
    await this.#arrive(sandbox, { ...row, ...upgraded }, local);
    return sandbox.info;
  }

  async #arrive(sandbox: Sandbox, row: SandboxRow, local: readonly LocalWrite[]): Promise<void> {
    const { registry, driver } = this.#context;
    const info = await sandbox.commit({ type: "arrive", info: row.info }, { ...row, local });
    // Replaces the ref of the move by the sandbox's own ref, in one batch.
    await registry.tryCompareRefs();
    if (isAsleep(info)) await driver.sleep?.adopt({ sandboxId: sandbox.id, ports: info.ports });
    if (!hasProcess(info)) await sandbox.measureDisk();
    if (sandbox.exitedPid !== undefined) void noteExit(this.#context, sandbox, sandbox.exitedPid);
  }

  /**
   * Resumes a guest that the move has paused, if that is possible now.
   * @returns what the driver has of the sandbox afterwards
   */
  async #continue(row: MovableRow, signal: AbortSignal) {
    const { sandbox_id } = row.info;
    let sighting = (await surveyHost(this.#context)).get(sandbox_id);
    try {
      if (hasProcess(row.info) && sighting?.kind === "paused") {
        sighting = { kind: "running", found: await this.resume(row, { signal }) };
      }
    } catch (error) {
      signal.throwIfAborted();
      const why = errorText(error);
      this.#context.log.warn("the sandbox cannot resume yet after its move", { sandbox_id, why });
    }
    return sighting;
  }

  /** Like `explainSighting`. Nobody has asked for a move's pause, so that pause ends by itself. */
  async #explain(info: SandboxInfo, sighting: Sighting | undefined): Promise<SandboxEvent[]> {
    const events = await explainSighting(this.#context, info, sighting);
    const isLeftPaused = hasProcess(info) && sighting?.kind === "paused";
    return isLeftPaused ? [markForResume(info, { for_move: true }), ...events] : events;
  }

  #require(sandboxId: string): Sandbox {
    const sandbox = this.#context.registry.get(sandboxId);
    if (sandbox === undefined) throw notFoundError(sandboxId);
    return sandbox;
  }
}
