/**
 * Creates and removes this node's replicas. For each template that should have one, it gets the
 * artifact, boots the guest once, waits for its probe and snapshots it. When the template is
 * deleted, it removes the replica. It compares records with the local state at the start, at every
 * change and on a slow timer, so that a reboot or a lost file needs no special case.
 */
import { join } from "node:path";
import PQueue from "p-queue";
import {
  isInventoryId,
  AppError,
  CLUSTER,
  toErrorCode,
  errorText,
  evaluateCompat,
  inTurns,
  isAppError,
  wantedGeneration,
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
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { Facts, Records } from "../records/records.ts";
import { bootReplica, consoleTail } from "./boot-replica.ts";
import { cleanReplica } from "./clean-replica.ts";
import { deliverArtifact } from "./deliver-artifact.ts";
import { assertFits, deliverFrozen, isPublished } from "./frozen-replicas.ts";
import { copyKnownGuest } from "./known-guest.ts";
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
import { createSnapshotSidecars, type SnapshotSidecars } from "./snapshot-sidecar.ts";

export interface ReplicaDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly facts: Facts;
  readonly store: ArtifactStore;
  /** Fetches artifacts from other nodes into the store. */
  readonly swarm: Pick<Swarm, "fetch">;
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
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
  #stopping = false;
  #unsubscribe: () => void = () => undefined;

  constructor(deps: ReplicaDeps) {
    this.#deps = deps;
    this.#sidecars = createSnapshotSidecars(deps.folders, deps.log);
    this.#made = new MadeReplicas({ ...deps, sidecars: this.#sidecars });
    this.#retries = new Retries(deps.clock, (id) => this.#consider(id));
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
      if (isOwnRefs || entry.kind === "template") this.#consider(entry.id);
      if (entry.kind === "artifact" && entry.value?.status === "READY")
        this.#queueArrival(entry.id);
    });
    this.reconcile();
  }

  made(templateId: string): MadeReplica | undefined {
    return this.#made.get(templateId);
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
    this.#working.set(id, { abort: new AbortController(), generation: record.generation, done });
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
    return template?.desired_nodes.includes(this.#deps.facts.nodeId) === true
      ? template
      : undefined;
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
      repair: () => this.#repair(templateId, abort.signal),
      make: () => this.#make(templateId, abort.signal),
    }[plan]();
    const done = work.then(
      () => {
        this.#working.delete(templateId);
        const isRequested = plan === "remove" && this.#plan(templateId) === "make";
        if (plan === "make" || plan === "abandon" || isRequested) this.#consider(templateId);
      },
      (error: unknown) => {
        this.#working.delete(templateId);
        this.#deps.log.warn("replica work failed", { template_id: templateId, err: error });
        // Waits, because a write that fails now will still fail a moment later.
        this.#retries.later(templateId);
      },
    );
    this.#working.set(templateId, { abort, generation, done });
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

  async #make(templateId: string, signal: AbortSignal): Promise<void> {
    const template = this.#wanted(templateId);
    if (template === undefined) return;
    const say = (level: "info" | "error", message: string) =>
      this.#deps.jobLog.append(template.job_id ?? templateId, level, message);
    let step: ReplicaStatus["phase"] = "DISTRIBUTING";
    const trace = traceReplica(this.#deps, template);
    try {
      await this.#publish(template, UNDER_WAY);
      if (template.kind === "snapshot" && template.frozen !== undefined) {
        await assertFits(this.#deps, template.frozen, signal);
      }
      const artifact = await this.#deliver(template, signal);
      const generation = wantedGeneration(template, this.#deps.facts.nodeId);
      const dir = this.#made.folder(template.template_id, generation);
      const logBoot = (reason: string) =>
        say(
          "info",
          `${this.#deps.facts.nodeId} boots the guest instead of restoring its memory: ${reason}`,
        );
      const options = { generation, dir, signal, onBoot: logBoot };
      const thawed = await deliverFrozen(this.#deps, template, options);
      await this.#publish(template, { status: "FAILED", phase: "DISTRIBUTED" });
      step = "SNAPSHOTTING";
      trace?.step("wait");
      const snapshot = await this.#boots.add(async () => {
        trace?.step(thawed === undefined ? "boot" : "restore");
        const kept = (await this.#again(templateId, generation)) ?? (await thawed?.(artifact.path));
        return kept ?? (await this.#boot(template, artifact.path, signal));
      });
      trace?.made(snapshot);
      this.#retries.forget(templateId);
      await this.#publishReady(template, snapshot);
      say("info", `replica on ${this.#deps.facts.nodeId} is READY`);
    } catch (thrown) {
      const error: unknown = signal.aborted ? signal.reason : thrown;
      trace?.failed(error);
      if (isAppError(error, "daemon_draining") || this.#wanted(templateId) === undefined) return;
      const message = errorText(error);
      say("error", `replica on ${this.#deps.facts.nodeId}: ${message}`);
      for (const line of consoleTail(error)) say("error", `console: ${line}`);
      await this.#publish(template, {
        status: "FAILED",
        phase: "FAILED",
        last_error_phase: step,
        cleanup_required: true,
        error_code: toErrorCode(error),
        error_message: message,
      });
      if (template.kind === "snapshot" || mayPass(error)) this.#retries.later(templateId);
    }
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
    return known ?? bootReplica(this.#deps, template, { rootfsPath, dir, signal });
  }

  async #publishReady(template: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
    const { template_id: id } = template;
    const generation = wantedGeneration(template, this.#deps.facts.nodeId);
    const publish = async (rows: readonly LocalWrite[]) =>
      this.#publish(
        template,
        {
          status: "READY",
          phase: "READY",
          last_error_phase: "",
          cleanup_required: false,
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
    await this.#made.remove(templateId);
    await this.#deps.facts.put("replica", templateId, undefined);
  }
}
