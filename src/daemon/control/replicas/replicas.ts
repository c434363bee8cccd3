/**
 * Creates and removes this node's replicas. For each template that should have one, it gets the
 * artifact, and then a snapshot of the booted guest: another node's, or its own. When the template
 * is deleted, it removes the replica. It compares records with the local state at the start, at
 * every change and on a slow timer, so that a reboot or a lost file needs no special case. An
 * on-demand template is also wanted for a while after a sandbox has needed it here.
 */
import { join } from "node:path";
import PQueue from "p-queue";
import {
  isInventoryId,
  AppError,
  CLUSTER,
  toErrorCode,
  evaluateCompat,
  inTurns,
  isAppError,
  wantedGeneration,
  effectiveCompat,
  isErrorCode,
  startsOnDemand,
  untilAborted,
  type ArtifactRecord,
  type ArtifactStore,
  type Clock,
  type Catalog,
  type DriverSnapshot,
  type Folders,
  type LocalWrite,
  type Log,
  type ReplicaStatus,
  type RuntimeDriver,
  type StoredArtifact,
  type TemplateRecord,
  type Tracer,
  type ChunkStore,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { Facts, Records } from "../records/records.ts";
import { bootReplica, consoleTail, describeFailure } from "./boot-replica.ts";
import { cleanReplica } from "./clean-replica.ts";
import { deliverArtifact, prepareArtifact } from "./deliver-artifact.ts";
import { Demand } from "./demand.ts";
import { assertFits, deliverFrozen, isPublished } from "./frozen-replicas.ts";
import { copyKnownGuest, listKnownGuests } from "./known-guest.ts";
import { MadeReplicas, type KeptSnapshot, type MadeReplica } from "./made-replicas.ts";
import { replicaIds } from "./replica-ids.ts";
import { planReplica, type ReplicaPlan } from "./replica-plan.ts";
import { traceReplica } from "./replica-trace.ts";
import { Retries, mayPass } from "./retries.ts";
import {
  UNDER_WAY,
  publishAbandoned,
  publishReplica,
  toReplicaVersions,
  type ReplicaChange,
} from "./publish-replica.ts";
import type { SharedBases } from "./shared-base.ts";
import { createSnapshotSidecars, type SnapshotSidecars } from "./snapshot-sidecar.ts";

export interface ReplicaDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly facts: Facts;
  readonly store: ArtifactStore;
  /** Fetches artifacts from other nodes into the store. */
  readonly swarm: Pick<Swarm, "fetch">;
  readonly chunks: Pick<ChunkStore, "prepare" | "isPrepared" | "release">;
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
  readonly bases: Pick<SharedBases, "find">;
  readonly driver: RuntimeDriver;
  readonly folders: Folders;
  readonly jobLog: JobLog;
  readonly clock: Clock;
  readonly log: Log;
  readonly tracer?: Tracer;
  readonly nodeIp: string;
  readonly templatesDir: string;
  readonly concurrency: number;
  readonly space: Pick<Space, "reserve">;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
  /**
   * Reports whether a sandbox uses the template, or that generation of its replica. The files are
   * then in use.
   */
  readonly inUse: (templateId: string, generation?: number) => boolean;
}

const TEMPLATES_PER_TURN = 250;

interface Work {
  readonly abort: AbortController;
  readonly generation: number;
  readonly plan: ReplicaPlan;
  readonly done: Promise<void>;
}

export class ReplicasWorker {
  readonly #deps: ReplicaDeps;
  readonly #made: MadeReplicas;
  readonly #sidecars: SnapshotSidecars;
  readonly #working = new Map<string, Work>();
  readonly #arrived = new Set<string | undefined>();
  readonly #boots: PQueue;
  /** By template id. */
  readonly #retries: Retries;
  readonly #demand: Demand;
  /** By template id: the work that the starts of sandboxes wait for. */
  readonly #preparing = new Map<string, Promise<MadeReplica>>();
  /** Templates whose replica is to be made now, whatever became of earlier attempts. */
  readonly #awaited = new Set<string>();
  #stopping = false;
  #unsubscribe: () => void = () => undefined;

  constructor(deps: ReplicaDeps) {
    this.#deps = deps;
    this.#sidecars = createSnapshotSidecars(deps.folders, deps.log);
    this.#made = new MadeReplicas({ ...deps, sidecars: this.#sidecars });
    this.#retries = new Retries(deps.clock, (id) => this.#consider(id));
    this.#demand = new Demand(deps.clock);
    this.#boots = new PQueue({ concurrency: deps.concurrency });
  }

  /** Loads the existing replicas, and follows changes of templates from now on. */
  async start(): Promise<void> {
    const { catalog, facts } = this.#deps;
    await this.#made.load();
    this.#unsubscribe = catalog.subscribe((entry) => {
      // The last sandbox on a replaced or unwanted replica may have ended.
      const isOwnRefs =
        entry.kind === "refs" && entry.owner === facts.nodeId && !isInventoryId(entry.id);
      if (isOwnRefs) void this.#made.dropRetired();
      if (isOwnRefs && this.#made.has(entry.id) && this.#onDemandRecord(entry.id) !== undefined)
        this.#demand.note(entry.id);
      if (isOwnRefs || entry.kind === "template") this.#consider(entry.id);
      if (entry.kind === "artifact" && entry.value?.status === "READY")
        this.#queueArrival(entry.id);
    });
    this.reconcile();
  }

  made(templateId: string): MadeReplica | undefined {
    return this.#made.get(templateId);
  }

  /**
   * Returns the replica for a new sandbox. Makes it first if the template is on demand, and the
   * replica is missing, stale or of an earlier generation.
   * @throws AppError template_has_no_ready_replica, the error of the attempt; the signal's reason
   */
  async forSandbox(templateId: string, signal?: AbortSignal): Promise<MadeReplica> {
    const template = this.#onDemandRecord(templateId);
    if (template !== undefined) this.#demand.note(templateId);
    if (template === undefined || this.#isCurrent(template)) return this.#requireMade(templateId);
    const preparing =
      this.#preparing.get(templateId) ??
      this.#prepare(templateId).finally(() => this.#preparing.delete(templateId));
    this.#preparing.set(templateId, preparing);
    return untilAborted(preparing, signal);
  }

  /** Fetches the whole root filesystem below a replica that reads it on demand. */
  async fetchWhole(templateId: string, signal = new AbortController().signal): Promise<void> {
    const { records, facts, store } = this.#deps;
    const template = records.get("template", templateId);
    if (template === undefined || facts.get("replica", templateId)?.on_demand !== true) return;
    if (store.find(template.artifact_id ?? "") === undefined) await this.#deliver(template, signal);
  }

  /** Removes the unused replicas of on-demand templates for which this node is no holder. */
  async dropIdle(): Promise<void> {
    await Promise.all(this.#expireDemand(0).flatMap((id) => this.#working.get(id)?.done ?? []));
  }

  snapshot(templateId: string): DriverSnapshot | undefined {
    return this.#made.get(templateId)?.snapshot;
  }

  /** Reason why the replica can't be started now. Undefined if it can, or if there is none. */
  whyUnusable(id: string): string | undefined {
    return this.#made.whyUnusable(id);
  }

  /** Snapshots of sandboxes on this node, each with the sidecar in its folder. */
  ofSandboxes(): Iterable<KeptSnapshot> {
    return this.#made.ofSandboxes();
  }

  get sidecars(): SnapshotSidecars {
    return this.#sidecars;
  }

  /** Registers a snapshot that the driver took of a sandbox here as this node's replica. */
  async adopt(record: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
    await this.#publishReady(record, snapshot);
  }

  /** Folder for the files of a snapshot from another node. */
  folder(templateId: string): string {
    return join(this.#deps.templatesDir, templateId);
  }

  /**
   * Registers a snapshot from another node or a bundle: `make` puts its files in place, and
   * `commit` writes the record that wants the replica. Without that record the files are removed
   * again.
   * @throws AppError template_attempt_in_progress, and errors of the two functions
   */
  async take(
    record: TemplateRecord,
    make: () => Promise<DriverSnapshot>,
    commit: () => Promise<void>,
  ): Promise<void> {
    const id = record.template_id;
    if (this.#working.has(id) || this.#made.has(id) || this.#stopping) {
      throw new AppError(
        "template_attempt_in_progress",
        `${id} is being created or removed on this node`,
      );
    }
    const work = async () => {
      await this.#publishReady(record, await make());
      await commit();
    };
    const taken = work();
    const done = taken.catch(() => undefined);
    this.#working.set(id, {
      abort: new AbortController(),
      generation: record.generation,
      plan: "make",
      done,
    });
    try {
      await taken;
    } finally {
      this.#working.delete(id);
      // After any failure, the files stay if there is a record, and are removed otherwise.
      this.#consider(id);
    }
  }

  /** Removes the replica from this node, whatever its record says. */
  discard(templateId: string): Promise<void> {
    return this.#drop(templateId);
  }

  /** Reports whether other nodes have the files of a snapshot that should be here. */
  canFetch(id: string): boolean {
    const { artifact_id: rootfs = "", frozen } = this.#wanted(id) ?? {};
    if (frozen === undefined || this.#made.isForeign(id)) return false;
    const isThere = this.#deps.records.get("artifact", rootfs)?.status === "READY";
    return isThere && isPublished(this.#deps, frozen);
  }

  /** Reports whether the replica is being created or removed. */
  isWorking(templateId: string): boolean {
    return this.#working.has(templateId);
  }

  /** Number of templates with work in progress. */
  get activeCount(): number {
    return this.#working.size;
  }

  reconcile(): void {
    this.#expireDemand();
    const ids = replicaIds(this.#deps, this.#made);
    inTurns(this.#deps.clock, ids, TEMPLATES_PER_TURN, (id) => id && this.#consider(id));
    void this.recheck();
    void this.#made.dropRetired();
  }

  /** Checks the replicas that could not be started. Those that can be now go into service. */
  async recheck(): Promise<void> {
    for (const id of await this.#made.recheck()) this.#consider(id);
  }

  /** Resolves when no work on the template is in progress. */
  async settled(templateId: string): Promise<void> {
    for (;;) {
      const work = this.#working.get(templateId);
      if (work === undefined) return;
      await work.done;
    }
  }

  async stop(): Promise<void> {
    this.#stopping = true;
    this.#unsubscribe();
    for (const { abort } of this.#working.values()) {
      abort.abort(new AppError("daemon_draining", "the daemon is stopping"));
    }
    await Promise.all([...this.#working.values()].map(({ done }) => done));
  }

  /** The template's record may have arrived before that of the artifact. */
  #queueArrival(artifactId: string): void {
    // One search serves all artifacts of a batch.
    if (this.#arrived.size === 0) queueMicrotask(() => this.#considerUsers());
    this.#arrived.add(artifactId);
  }

  #considerUsers(): void {
    const hasArrived = (one: { artifact_id?: string | undefined }) =>
      this.#arrived.has(one.artifact_id);
    for (const template of this.#deps.records.list("template")) {
      if (hasArrived(template) || template.frozen?.files.some(hasArrived))
        this.#consider(template.template_id);
    }
    this.#arrived.clear();
  }

  #wanted(templateId: string): TemplateRecord | undefined {
    const template = this.#deps.records.get("template", templateId);
    const isWanted = template && (this.#isHolder(template) || this.#demand.has(templateId));
    return isWanted === true ? template : undefined;
  }

  #isHolder(template: TemplateRecord): boolean {
    return template.desired_nodes.includes(this.#deps.facts.nodeId);
  }

  /** The template's record, if this node may make a replica of it for a sandbox. */
  #onDemandRecord(templateId: string): TemplateRecord | undefined {
    const { records, facts, nodeIp } = this.#deps;
    const template = records.get("template", templateId);
    const node = { node_id: facts.nodeId, node_ip: nodeIp };
    return template !== undefined && startsOnDemand(template, node) ? template : undefined;
  }

  #expireDemand(maxKept?: number): string[] {
    const isBusy = (id: string) => this.#working.has(id) || this.#deps.inUse(id);
    const expired = this.#demand.expire(isBusy, maxKept);
    for (const id of expired) this.#consider(id);
    return expired;
  }

  /** Reports whether the replica is READY, fits this node's versions, and is not being removed. */
  #isUsable(id: string): boolean {
    const { facts } = this.#deps;
    const replica = facts.get("replica", id);
    if (replica?.status !== "READY" || !this.#made.has(id)) return false;
    const node = facts.get("node", facts.nodeId);
    return this.#working.get(id)?.plan !== "remove" && effectiveCompat(replica, node) !== "STALE";
  }

  /** A holder's earlier generation serves during a redo, as for other templates. */
  #isCurrent(template: TemplateRecord): boolean {
    const { template_id: id } = template;
    const generation = wantedGeneration(template, this.#deps.facts.nodeId);
    const mayServe = this.#isHolder(template) || this.#made.get(id)?.generation === generation;
    return mayServe && this.#isUsable(id);
  }

  /** @throws AppError template_has_no_ready_replica */
  #requireMade(id: string): MadeReplica {
    const made = this.#made.get(id);
    if (made !== undefined) return made;
    const text = `template ${id} has no snapshot on this node`;
    throw new AppError("template_has_no_ready_replica", text);
  }

  async #prepare(id: string): Promise<MadeReplica> {
    const { facts } = this.#deps;
    // Fetching the rest of an image may take long, and continues where it has stopped.
    const working = this.#working.get(id);
    if (working?.plan === "complete") working.abort.abort(new AppError("job_cancelled"));
    const isMaking = working?.plan === "make";
    if (!isMaking) this.#awaited.add(id);
    this.#consider(id);
    for (let work = this.#working.get(id); work !== undefined; work = this.#working.get(id)) {
      if (work.plan === "complete" && !work.abort.signal.aborted) break;
      await work.done;
    }
    this.#awaited.delete(id);
    if (this.#isUsable(id)) return this.#requireMade(id);
    const { error_code = "", error_message } = facts.get("replica", id) ?? {};
    const why = error_message ?? "its image is being built again, or it is being deleted";
    this.#demand.forget(id);
    this.#consider(id);
    throw new AppError(
      isErrorCode(error_code) ? error_code : "template_has_no_ready_replica",
      `template ${id} cannot start on ${facts.nodeId}: ${why}`,
    );
  }

  /**
   * A holder has to have the whole root filesystem. So has the node of a sandbox's snapshot, once
   * no on-demand template keeps copies of it.
   */
  #mustComplete(template: TemplateRecord, artifact: ArtifactRecord | undefined): boolean {
    const { store, facts, onDemand, isHeldElsewhere } = this.#deps;
    if (artifact?.status !== "READY" || !this.#isHolder(template)) return false;
    const { artifact_id: id, digest } = artifact;
    const isNeeded =
      template.kind === "snapshot"
        ? facts.get("replica", template.template_id)?.on_demand === true &&
          onDemand.templates(id).length === 0
        : template.on_demand === true;
    return isNeeded && store.find(id)?.digest !== digest && isHeldElsewhere(artifact);
  }

  /**
   * Reports whether it is a sandbox's snapshot that nobody has deleted, even if its record is
   * missing.
   */
  #isKept(id: string): boolean {
    const entry = this.#deps.catalog.get(CLUSTER, "template", id);
    const isDeleted = entry !== undefined && entry.value === undefined;
    return !isDeleted && this.#made.isOfSandbox(id);
  }

  #canRepair(id: string, artifact: ArtifactRecord | undefined): boolean {
    const { store, isHeldElsewhere } = this.#deps;
    if (this.#made.whyUnusable(id) === undefined || this.#made.isForeign(id)) return false;
    const isHere = store.find(artifact?.artifact_id ?? "") !== undefined;
    return artifact?.status === "READY" && !isHere && isHeldElsewhere(artifact);
  }

  #plan(id: string): ReplicaPlan {
    const { records, facts, inUse } = this.#deps;
    const wanted = this.#wanted(id);
    const artifact = records.get("artifact", wanted?.artifact_id ?? "");
    const isFrozen = wanted?.kind === "snapshot";
    return planReplica({
      nodeId: facts.nodeId,
      wanted,
      artifact,
      replica: facts.get("replica", id),
      isMade: this.#made.has(id),
      isUnusable: this.#made.whyUnusable(id) !== undefined,
      isKept: wanted === undefined && this.#isKept(id),
      isInUse: () => inUse(id),
      canFetch: isFrozen && this.canFetch(id),
      canRepair: isFrozen && this.#canRepair(id, artifact),
      mustComplete: wanted !== undefined && this.#mustComplete(wanted, artifact),
      isAwaited: this.#awaited.has(id),
      retry: !this.#retries.has(id) ? "none" : this.#retries.isDue(id) ? "due" : "later",
    });
  }

  #consider(templateId: string): void {
    if (this.#stopping) return;
    const working = this.#working.get(templateId);
    if (working !== undefined) {
      const template = this.#wanted(templateId);
      const generation =
        template === undefined ? undefined : wantedGeneration(template, this.#deps.facts.nodeId);
      const hasFailed = template?.status === "FAILED" && template.kind === "template";
      if (generation !== working.generation || hasFailed) {
        working.abort.abort(
          new AppError("job_cancelled", "the replica is no longer wanted on this node"),
        );
      }
      return;
    }
    const plan = this.#plan(templateId);
    if (plan === "nothing") return;
    const abort = new AbortController();
    const template = this.#wanted(templateId);
    const generation =
      template === undefined ? 0 : wantedGeneration(template, this.#deps.facts.nodeId);
    const work = {
      remove: () => cleanReplica(this.#deps, templateId, () => this.#drop(templateId)),
      abandon: () => publishAbandoned(this.#deps.facts, templateId),
      forget: () => this.#deps.facts.put("replica", templateId, undefined),
      repair: () => this.#repair(templateId, abort.signal),
      complete: () => this.#complete(templateId, abort.signal),
      make: () => this.#make(templateId, abort.signal),
    }[plan]();
    const done = work.then(
      () => {
        this.#working.delete(templateId);
        const isRequested = plan === "remove" && this.#plan(templateId) === "make";
        if (["make", "abandon", "forget", "complete"].includes(plan) || isRequested)
          this.#consider(templateId);
      },
      (error: unknown) => {
        this.#working.delete(templateId);
        this.#deps.log.warn("replica work failed", { template_id: templateId, err: error });
        // Waits, because a write that fails now will still fail a moment later.
        this.#retries.later(templateId);
      },
    );
    this.#working.set(templateId, { abort, generation, plan, done });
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
  async #repair(id: string, signal: AbortSignal): Promise<void> {
    const template = this.#wanted(id);
    if (template === undefined) return;
    // Stops other nodes from sending sandboxes here. The snapshot's own files still count as a
    // copy.
    await this.#publish(template, { ...UNDER_WAY, kept: true });
    await this.#deliver(template, signal);
    await this.#made.recheck([id]);
    const snapshot = this.snapshot(id);
    // The snapshot's own files are missing as well.
    if (snapshot === undefined && this.canFetch(id)) return this.#make(id, signal);
    if (snapshot === undefined) return this.#retries.later(id);
    this.#retries.forget(id);
    await this.#publishReady(template, snapshot);
  }

  /** The replica serves meanwhile, and its next sandbox reads the file. */
  async #complete(id: string, signal: AbortSignal): Promise<void> {
    const template = this.#wanted(id);
    if (template === undefined) return;
    try {
      await this.#deliver(template, signal);
      this.#retries.forget(id);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** The replicas that other nodes make for their sandboxes are no part of the template's job. */
  #jobLog(template: TemplateRecord): Pick<JobLog, "append"> {
    return this.#isHolder(template) ? this.#deps.jobLog : { append: () => undefined };
  }

  async #make(templateId: string, signal: AbortSignal): Promise<void> {
    this.#awaited.delete(templateId);
    const template = this.#wanted(templateId);
    if (template === undefined) return;
    const say = (level: "info" | "error", message: string) =>
      this.#jobLog(template).append(template.job_id ?? templateId, level, message);
    let step: ReplicaStatus["phase"] = "DISTRIBUTING";
    const trace = this.#isHolder(template) ? traceReplica(this.#deps, template) : undefined;
    try {
      await this.#publish(template, UNDER_WAY);
      if (template.kind === "snapshot" && template.frozen !== undefined) {
        await assertFits(this.#deps, template.frozen, signal);
      }
      // A holder whose guest fails must get its copy all the same.
      const isWholeFirst = this.#retries.has(templateId) && !this.#demand.has(templateId);
      const prepared = isWholeFirst
        ? undefined
        : await prepareArtifact(this.#deps, template, signal);
      const artifact = prepared ?? (await this.#deliver(template, signal));
      const generation = wantedGeneration(template, this.#deps.facts.nodeId);
      const dir = this.#made.folder(template.template_id, generation);
      const logBoot = (reason: string) =>
        say(
          "info",
          `${this.#deps.facts.nodeId} boots the guest instead of restoring its memory: ${reason}`,
        );
      const options = { generation, dir, signal, onBoot: logBoot };
      const kept = await this.#again(templateId, generation);
      const source = kept === undefined ? await this.#withSharedBase(template, options) : template;
      const thawed = await deliverFrozen(this.#deps, source, options);
      await this.#publish(template, { status: "FAILED", phase: "DISTRIBUTED" });
      step = "SNAPSHOTTING";
      trace?.step("wait");
      const snapshot = await this.#boots.add(async () => {
        trace?.step(thawed === undefined ? "boot" : "restore");
        const restored = kept ?? (await thawed?.(artifact.path));
        return restored ?? (await this.#boot(template, artifact.path, signal));
      });
      trace?.made(snapshot);
      this.#retries.forget(templateId);
      await this.#publishReady(template, snapshot);
      say("info", `replica on ${this.#deps.facts.nodeId} is READY`);
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      trace?.failed(error);
      if (isAppError(error, "daemon_draining") || this.#wanted(templateId) === undefined) return;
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
      if (isKeptUp || mayPass(error)) this.#retries.later(templateId);
    }
  }

  /** Adds the files of another node's boot, unless a guest of this node can be copied. */
  async #withSharedBase(
    template: TemplateRecord,
    options: Parameters<SharedBases["find"]>[1] & { readonly generation: number },
  ): Promise<TemplateRecord> {
    const { bases, facts, jobLog } = this.#deps;
    const known = await listKnownGuests(this.#deps, template, this.#made, options.generation);
    const shared = known.length > 0 ? undefined : await bases.find(template, options);
    if (shared === undefined) return template;
    const what = `${facts.nodeId} fetches the booted guest from ${shared.holder}`;
    jobLog.append(template.job_id ?? template.template_id, "info", what);
    return { ...template, frozen: shared.frozen };
  }

  /** Reuses a replica that lacked only its root filesystem, which has been fetched. */
  async #again(id: string, generation: number): Promise<DriverSnapshot | undefined> {
    if (this.#made.whyUnusable(id) === undefined) return undefined;
    await this.#made.recheck([id]);
    const made = this.#made.get(id);
    return made?.generation === generation ? made.snapshot : undefined;
  }

  #deliver(template: TemplateRecord, signal: AbortSignal): Promise<StoredArtifact> {
    const isMade = this.#made.has(template.template_id);
    return deliverArtifact(this.#deps, template, { isMade, signal });
  }

  async #boot(
    template: TemplateRecord,
    rootfsPath: string,
    signal: AbortSignal,
  ): Promise<DriverSnapshot> {
    signal.throwIfAborted();
    await this.#publish(template, {
      status: "FAILED",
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
    return (
      known ??
      bootReplica({ ...this.#deps, jobLog: this.#jobLog(template) }, template, {
        rootfsPath,
        dir,
        signal,
      })
    );
  }

  async #publishReady(template: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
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
          ...toReplicaVersions(snapshot.versions),
          compat_policy: "STRICT",
          compat_status: await this.#evaluateCompat(snapshot),
          compat_checked_unix: Math.floor(this.#deps.clock.now() / 1_000),
          timings: { ...snapshot.timings },
        },
        rows,
      );
    if (template.kind === "snapshot") {
      await this.#sidecars.write({ record: template, snapshot }).catch((error: unknown) => {
        // own-snapshots.ts writes it later.
        this.#deps.log.warn("a snapshot has no sidecar yet", { snapshot_id: id, err: error });
      });
    }
    await this.#made.replace(id, { snapshot, generation }, publish);
  }

  /**
   * Compares the versions of the replica's guest with those of a guest that would be booted now.
   */
  async #evaluateCompat({ versions }: DriverSnapshot) {
    const current = toReplicaVersions(await this.#deps.driver.versions());
    return evaluateCompat(toReplicaVersions(versions), current, "STRICT");
  }

  async #drop(templateId: string): Promise<void> {
    const { facts, records, chunks } = this.#deps;
    const { on_demand, artifact_id = "" } = facts.get("replica", templateId) ?? {};
    const digest = records.get("artifact", artifact_id)?.digest;
    await this.#made.remove(templateId);
    await facts.put("replica", templateId, undefined);
    this.#retries.forget(templateId);
    if (on_demand === true && digest !== undefined) await chunks.release(digest);
  }
}
