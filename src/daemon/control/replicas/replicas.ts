/**
 * Creates and removes this node's replicas. It compares records with the local state at the start,
 * at every change and on a slow timer, so that a reboot or a lost file needs no special case.
 */
import { join } from "node:path";
import {
  TEMPLATES_BY_ARTIFACT,
  type ArtifactRecord,
  SCANNED_PER_TURN,
  isInventoryId,
  AppError,
  inTurns,
  type DriverSnapshot,
  type TemplateRecord,
  isAppError,
} from "../../../domain/index.ts";
import { MadeReplicas, type KeptSnapshot, type MadeReplica } from "./made-replicas.ts";
import { publishAbandoned } from "./publish-replica.ts";
import { createSnapshotSidecars, type SnapshotSidecars } from "./snapshot-sidecar.ts";
import type { ReplicaDeps } from "./deps.ts";
import { ReplicaNeeds } from "./replica-needs.ts";
import { ReplicaMaker } from "./replica-maker.ts";
import { OnDemandReplicas } from "./on-demand-replicas.ts";
import { ReplicaQueue } from "./replica-queue.ts";
import { RestoredGuests } from "./restored-guests.ts";
import type { Facts } from "../records/records.ts";

/**
 * Removes this node's replica. Publishes the removal first, so that no sandbox is sent to files
 * that are about to go. If a sandbox has started meanwhile, the files stay and are checked again
 * later.
 */
async function cleanReplica(
  deps: { readonly facts: Facts; readonly inUse: (templateId: string) => boolean },
  templateId: string,
  drop: () => Promise<void>,
): Promise<void> {
  const { facts, inUse } = deps;
  const before = facts.get("replica", templateId);
  const cleaning = { status: "FAILED", phase: "CLEANING", cleanup_required: true } as const;
  const update = facts.update("replica", templateId, (now) => ({ ...now, ...cleaning }));
  await update.catch((error: unknown) => {
    // On a full disk the change can't be published, and this removal is what frees space.
    if (!isAppError(error, "catalog_degraded")) throw error;
  });
  if (inUse(templateId)) await facts.put("replica", templateId, before);
  else await drop();
}

export class ReplicasWorker {
  readonly sidecars: SnapshotSidecars;
  readonly restoredGuests: RestoredGuests;
  readonly #deps: ReplicaDeps;
  readonly #made: MadeReplicas;
  readonly #needs: ReplicaNeeds;
  readonly #maker: ReplicaMaker;
  readonly #work: ReplicaQueue;
  readonly #onDemand: OnDemandReplicas;
  #unsubscribe: () => void = () => undefined;

  constructor(deps: ReplicaDeps) {
    this.#deps = deps;
    const sidecars = (this.sidecars = createSnapshotSidecars(deps.folders, deps.log));
    this.#made = new MadeReplicas({ ...deps, sidecars });
    this.#needs = new ReplicaNeeds(deps, this.#made);
    const restoredGuests = (this.restoredGuests = new RestoredGuests(deps));
    this.#maker = new ReplicaMaker({ ...deps, sidecars, restoredGuests }, this.#made, this.#needs);
    this.#work = new ReplicaQueue(deps, this.#needs, {
      nothing: () => undefined,
      remove: (id) => cleanReplica(deps, id, () => this.discard(id)),
      abandon: (id) => publishAbandoned(deps.facts, id),
      forget: (id) => deps.facts.put("replica", id, undefined),
      repair: (id, signal) => this.#maker.repair(id, signal),
      complete: (id, signal) => this.#maker.complete(id, signal),
      make: (id, signal) => this.#maker.make(id, signal),
    });
    this.#onDemand = new OnDemandReplicas(deps, this.#made, this.#needs, this.#work);
  }

  /** Loads the existing replicas, and follows changes of templates from now on. */
  async start(): Promise<void> {
    const { catalog, facts } = this.#deps;
    await this.#made.load();
    this.#unsubscribe = catalog.subscribe((entry, previous) => {
      // The last sandbox on a replaced or unwanted replica may have ended.
      const isOwnRefs =
        entry.kind === "refs" && entry.owner === facts.nodeId && !isInventoryId(entry.id);
      if (isOwnRefs) void this.#made.dropRetired();
      if (isOwnRefs) this.#onDemand.noteUse(entry.id);
      if (isOwnRefs || entry.kind === "template") this.#work.consider(entry.id);
      if (entry.kind === "template") void this.restoredGuests.dropUnneeded(entry.id);
      if (entry.kind === "artifact")
        this.#considerUsers(entry.id, previous?.value as ArtifactRecord | undefined);
    });
    this.#work.queue.start();
    void this.#made.dropRetired();
  }

  made(templateId: string): MadeReplica | undefined {
    return this.#made.get(templateId);
  }

  forSandbox: OnDemandReplicas["forSandbox"] = (id, signal) =>
    this.#onDemand.forSandbox(id, signal);

  /** Removes the unused replicas of on-demand templates for which this node is no holder. */
  async dropIdle(): Promise<void> {
    await Promise.all(this.#onDemand.expire(0).flatMap((id) => this.#work.running(id) ?? []));
  }

  dropUnwanted = (templateId: string): Promise<void> => this.#onDemand.dropUnwanted(templateId);

  snapshot(templateId: string): DriverSnapshot | undefined {
    return this.#made.get(templateId)?.snapshot;
  }

  /** Reason why the replica can't be started now. Undefined if it can, or if there is none. */
  whyUnusable(id: string): string | undefined {
    return this.#made.whyUnusable(id);
  }

  ofSandboxes = (): Iterable<string> => this.#made.ofSandboxes();

  findKept = (id: string): KeptSnapshot | undefined => this.#made.findKept(id);

  /** Registers a snapshot that the driver took of a sandbox here as this node's replica. */
  async adopt(record: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
    await this.#maker.publishReady(record, snapshot);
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
    const work = async () => {
      await this.adopt(record, await make());
      await commit();
    };
    if (!this.#made.has(id) && (await this.#work.reserve(id, work))) return;
    const text = `${id} is being created or removed on this node`;
    throw new AppError("template_attempt_in_progress", text);
  }

  /** Removes the replica from this node, whatever its record says. */
  async discard(templateId: string): Promise<void> {
    const { facts, records, chunks } = this.#deps;
    const { on_demand, artifact_id = "" } = facts.get("replica", templateId) ?? {};
    const digest = records.get("artifact", artifact_id)?.digest;
    await this.#made.remove(templateId);
    await facts.put("replica", templateId, undefined);
    this.#needs.failed.delete(templateId);
    if (on_demand === true && digest !== undefined) await chunks.release(digest);
  }

  canFetch = (id: string): boolean => this.#needs.canFetch(id);

  /** Reports whether the replica is being created or removed. */
  isWorking = (templateId: string): boolean => this.#work.running(templateId) !== undefined;

  /** Finds the changes that have no event. */
  async reconcile(): Promise<void> {
    this.#onDemand.expire();
    inTurns(this.#deps.clock, [...this.#needs.failed], SCANNED_PER_TURN, (id) =>
      this.#work.consider(id),
    );
    this.#work.queue.addAll();
    await Promise.all([this.recheck(), this.#made.dropRetired()]);
  }

  /** Checks the replicas that could not be started. Those that can be now go into service. */
  async recheck(): Promise<void> {
    for (const id of await this.#made.recheck()) this.#work.consider(id);
  }

  /** Resolves when no work on the template is in progress. */
  async settled(templateId: string): Promise<void> {
    while (this.isWorking(templateId)) await this.#work.running(templateId);
  }

  stop(): Promise<void> {
    this.#unsubscribe();
    return this.#work.stop();
  }

  /** The template's record may have arrived before that of the artifact. */
  #considerUsers(artifactId: string, before: ArtifactRecord | undefined): void {
    const { records } = this.#deps;
    const { status, digest } = records.get("artifact", artifactId) ?? {};
    if (status !== "READY" || (before?.status === status && before.digest === digest)) return;
    const users = records.index(TEMPLATES_BY_ARTIFACT).listRows(artifactId);
    // Not within the catalog's notifications, whose other listeners may not have heard of the batch.
    queueMicrotask(() => users.forEach(({ id }) => this.#work.consider(id)));
  }
}
