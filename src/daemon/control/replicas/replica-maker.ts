/**
 * Makes a replica: gets the artifact, and then a snapshot of the started guest, which is another
 * node's or its own. Publishes each phase.
 */
import {
  AppError,
  FairSlots,
  toErrorCode,
  evaluateCompat,
  findDiskFailure,
  isAppError,
  wantedGeneration,
  type DriverSnapshot,
  type LocalWrite,
  type ReplicaStatus,
  type StoredArtifact,
  type TemplateRecord,
  findSubnetDemand,
  isOfImage,
  withSubnetVersion,
  startsFromBase,
} from "../../../domain/index.ts";
import type { JobLog } from "../jobs/job-log.ts";
import { bootReplica, consoleTail, describeFailure } from "./boot-replica.ts";
import { deliverArtifact, prepareArtifact } from "./deliver-artifact.ts";
import { assertFits, deliverFrozen } from "./frozen-replicas.ts";
import { copyKnownGuest, listKnownGuests, type KnownDeps } from "./known-guest.ts";
import type { MadeReplicas } from "./made-replicas.ts";
import { traceReplica } from "./replica-trace.ts";
import {
  UNDER_WAY,
  publishReplica,
  toReplicaVersions,
  type ReplicaChange,
} from "./publish-replica.ts";
import type { SharedBoots } from "./shared-boot.ts";
import type { SnapshotSidecars } from "./snapshot-sidecar.ts";
import type { ReplicaDeps } from "./deps.ts";
import type { ReplicaNeeds } from "./replica-needs.ts";

/** An attempt whose failure was published, and that is to be repeated. */
export class AttemptFailed extends AppError {}

/** Reports whether the cause may be transient: no holder, no space, no peer. */
export const mayPass = (error: unknown): boolean =>
  (isAppError(error) && error.row.retryable) || findDiskFailure(error) !== undefined;

/** Each fetch has its manifest in memory, and the loss of a node may call for hundreds. */
const MAX_COMPLETIONS = 8;

type Deps = ReplicaDeps & KnownDeps & { readonly sidecars: SnapshotSidecars };

export class ReplicaMaker {
  readonly #deps: Deps;
  readonly #made: MadeReplicas;
  readonly #needs: ReplicaNeeds;
  readonly #boots: FairSlots;
  /** For replicas that start no command, and so must not wait for a command that is slow. */
  readonly #imports: FairSlots;
  readonly #completions = new FairSlots(MAX_COMPLETIONS);

  constructor(deps: Deps, made: MadeReplicas, needs: ReplicaNeeds) {
    this.#deps = deps;
    this.#made = made;
    this.#needs = needs;
    this.#boots = new FairSlots(deps.concurrency);
    this.#imports = new FairSlots(deps.concurrency);
  }

  #publish(
    template: TemplateRecord,
    change: ReplicaChange,
    local: readonly LocalWrite[] = [],
  ): Promise<void> {
    const isMade = this.#made.has(template.template_id);
    return publishReplica(this.#deps, template, { change, isMade, local });
  }

  /** Fetches the missing root filesystem of a snapshot. */
  async repair(id: string, signal: AbortSignal): Promise<void> {
    const template = this.#needs.wanted(id);
    if (template === undefined) return;
    // Stops other nodes from sending sandboxes here. The snapshot's own files still count as a
    // copy.
    await this.#publish(template, { ...UNDER_WAY, kept: true });
    await this.deliver(template, signal);
    await this.#made.recheck([id]);
    const snapshot = this.#made.get(id)?.snapshot;
    // The snapshot's own files are missing as well.
    if (snapshot === undefined && this.#needs.canFetch(id)) return this.make(id, signal);
    if (snapshot === undefined)
      throw new AppError("template_has_no_ready_replica", this.#made.whyUnusable(id));
    await this.publishReady(template, snapshot);
  }

  /** The replica serves meanwhile, and its next sandbox reads the file. */
  async complete(id: string, signal: AbortSignal): Promise<void> {
    const template = this.#needs.wanted(id);
    if (template === undefined) return;
    try {
      await this.#completions.run(template.project, () => this.deliver(template, signal), signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** The replicas that other nodes make for their sandboxes are no part of the template's job. */
  #jobLog(template: TemplateRecord): Pick<JobLog, "append"> {
    return this.#needs.isHolder(template) ? this.#deps.jobLog : { append: () => undefined };
  }

  async make(templateId: string, signal: AbortSignal): Promise<void> {
    this.#needs.awaited.delete(templateId);
    const template = this.#needs.wanted(templateId);
    if (template === undefined) return;
    const say = (level: "info" | "error", message: string) =>
      this.#jobLog(template).append(template.job_id ?? templateId, level, message);
    let step: ReplicaStatus["phase"] = "DISTRIBUTING";
    const trace = this.#needs.isHolder(template) ? traceReplica(this.#deps, template) : undefined;
    try {
      await this.#publish(template, UNDER_WAY);
      if (template.kind === "snapshot" && template.frozen !== undefined) {
        await assertFits(this.#deps, template, template.frozen, signal);
      }
      // A holder whose guest fails must get its copy all the same.
      const isWholeFirst =
        this.#needs.failed.has(templateId) && !this.#needs.demand.has(templateId);
      const prepared = isWholeFirst
        ? undefined
        : await prepareArtifact(this.#deps, template, signal);
      const artifact = prepared ?? (await this.deliver(template, signal));
      const generation = wantedGeneration(template, this.#deps.facts.nodeId);
      const dir = this.#made.folder(template.template_id, generation);
      const logBoot = (reason: string) =>
        say(
          "info",
          `${this.#deps.facts.nodeId} boots the guest instead of restoring its memory: ${reason}`,
        );
      const options = { generation, dir, signal, onBoot: logBoot };
      const kept = await this.#again(templateId, generation);
      const shared = kept === undefined ? await this.#findSharedBoot(template, options) : undefined;
      const source = shared === undefined ? template : { ...template, frozen: shared.frozen };
      const thawed = await deliverFrozen(this.#deps, source, {
        ...options,
        holder: shared?.holder,
      });
      await this.#publish(template, { status: "PENDING", phase: "DISTRIBUTED" });
      step = "SNAPSHOTTING";
      trace?.step("wait");
      const startsCommand = (kept ?? thawed) === undefined && !this.#usesBase(template);
      const slots = startsCommand ? this.#boots : this.#imports;
      const snapshot = await this.#inSlot(slots, template, signal, async () => {
        trace?.step(thawed === undefined ? "boot" : "restore");
        const restored = kept ?? (await thawed?.(artifact.path));
        return restored ?? (await this.#boot(template, artifact.path, signal));
      });
      trace?.made(snapshot);
      await this.publishReady(template, snapshot).catch(async (error: unknown) => {
        // Only a template's replica can always be made again.
        if (template.kind === "template")
          await this.#made.retireUnrecorded(templateId, { snapshot, generation });
        throw error;
      });
      say("info", `replica on ${this.#deps.facts.nodeId} is READY`);
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      trace?.failed(error);
      if (isAppError(error, "daemon_draining") || this.#needs.wanted(templateId) === undefined)
        return;
      const artifact = this.#deps.records.get("artifact", template.artifact_id ?? "");
      const message = describeFailure(error, artifact);
      say("error", `replica on ${this.#deps.facts.nodeId}: ${message}`);
      for (const line of consoleTail(error)) say("info", `console: ${line}`);
      await this.#publish(template, {
        status: "FAILED",
        phase: "FAILED",
        last_error_phase: step,
        cleanup_required: true,
        error_code: toErrorCode(error),
        error_message: message,
      });
      // The copies of an on-demand image are repaired without an operator.
      const isKeptUp = template.kind === "snapshot" || template.on_demand === true;
      if (isKeptUp || mayPass(error)) throw new AttemptFailed(toErrorCode(error), message);
    }
  }

  /** A boot that a suspension has ended is repeated after the resume, and has no slot meanwhile. */
  async #inSlot(
    slots: FairSlots,
    template: TemplateRecord,
    signal: AbortSignal,
    make: () => Promise<DriverSnapshot>,
  ): Promise<DriverSnapshot> {
    for (;;) {
      try {
        return await slots.run(template.project, make);
      } catch (error) {
        if (!isAppError(error, "project_suspended")) throw error;
      }
      await this.#deps.projectSuspensions?.awaitResume(template, signal);
    }
  }

  /** Finds the guest that another node has started, unless a guest of this node can be copied. */
  async #findSharedBoot(
    template: TemplateRecord,
    options: Parameters<SharedBoots["find"]>[1] & { readonly generation: number },
  ): ReturnType<SharedBoots["find"]> {
    const { sharedBoots, facts, jobLog } = this.#deps;
    const known = await listKnownGuests(this.#deps, template, this.#made, options.generation);
    const shared = known.length > 0 ? undefined : await sharedBoots.find(template, options);
    if (shared === undefined) return undefined;
    const what = `${facts.nodeId} fetches the saved guest from ${shared.holder}`;
    jobLog.append(template.job_id ?? template.template_id, "info", what);
    return shared;
  }

  /** Reuses a replica that lacked only its root filesystem, which has been fetched. */
  async #again(id: string, generation: number): Promise<DriverSnapshot | undefined> {
    if (this.#made.whyUnusable(id) === undefined) return undefined;
    await this.#made.recheck([id]);
    const made = this.#made.get(id);
    return made?.generation === generation ? made.snapshot : undefined;
  }

  deliver(template: TemplateRecord, signal: AbortSignal): Promise<StoredArtifact> {
    const isMade = this.#made.has(template.template_id);
    return deliverArtifact(this.#deps, template, { isMade, signal });
  }

  #usesBase = (template: TemplateRecord): boolean =>
    this.#deps.driver.capabilities.baseSnapshot && startsFromBase(template);

  async #boot(
    template: TemplateRecord,
    rootfsPath: string,
    signal: AbortSignal,
  ): Promise<DriverSnapshot> {
    signal.throwIfAborted();
    await this.#publish(template, {
      status: "PENDING",
      phase: "SNAPSHOTTING",
      last_error_phase: "SNAPSHOTTING",
      cleanup_required: true,
    });
    const generation = wantedGeneration(template, this.#deps.facts.nodeId);
    const dir = this.#made.folder(template.template_id, generation);
    const known = await copyKnownGuest(this.#deps, template, this.#made, {
      dir,
      generation,
      signal,
    });
    if (known !== undefined) return known;
    const { projectSuspensions } = this.#deps;
    const deps = { ...this.#deps, jobLog: this.#jobLog(template) };
    const boot = (until: AbortSignal) =>
      bootReplica(deps, template, { rootfsPath, dir, signal: until });
    // A link to the base snapshot runs nothing of the project.
    const usesBase = this.#usesBase(template);
    if (!usesBase) this.#deps.startLists?.expectStart(template.template_id, template.project, dir);
    // Other projects may be waiting for the replica of a shared template.
    const isShared = template.shared === true && template.status !== "PENDING";
    return usesBase || isShared || projectSuspensions === undefined
      ? boot(signal)
      : projectSuspensions.whileActive(template, signal, boot);
  }

  async publishReady(template: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
    const { template_id: id } = template;
    const generation = wantedGeneration(template, this.#deps.facts.nodeId);
    const { records, store, chunks } = this.#deps;
    const { artifact_id = "", digest = "" } =
      records.get("artifact", template.artifact_id ?? "") ?? {};
    const isOnDemand = chunks.isPrepared(digest) && store.find(artifact_id) === undefined;
    const publish = async (rows: readonly LocalWrite[]) =>
      this.#publish(
        template,
        {
          status: "READY",
          phase: "READY",
          last_error_phase: "",
          cleanup_required: false,
          ...(isOnDemand ? { on_demand: true } : {}),
          ...(await this.#describeCompat(template, snapshot)),
          compat_policy: "STRICT",
          compat_checked_unix: Math.floor(this.#deps.clock.now() / 1_000),
          timings: { ...snapshot.timings },
        },
        rows,
      );
    if (template.kind === "snapshot") {
      await this.#deps.sidecars.write({ record: template, snapshot }).catch((error: unknown) => {
        // own-snapshots.ts writes it later.
        this.#deps.log.warn("a snapshot has no sidecar yet", { snapshot_id: id, err: error });
      });
    }
    await this.#made.replace(id, { snapshot, generation }, publish);
  }

  /**
   * Compares the versions of the replica's guest with those of a guest that would be booted now.
   */
  async #describeCompat(template: TemplateRecord, { versions }: DriverSnapshot) {
    const current = toReplicaVersions(await this.#deps.driver.versions());
    const demand = isOfImage(template)
      ? findSubnetDemand(versions.extra, current.versions_extra)
      : undefined;
    const bound = toReplicaVersions({
      ...versions,
      extra: withSubnetVersion(versions.extra, demand),
    });
    return { ...bound, compat_status: evaluateCompat(bound, current, "STRICT") };
  }
}
