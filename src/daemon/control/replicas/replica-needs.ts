/** Knows which replicas this node should have, and collects the state that `planReplica` judges. */
import { CLUSTER, type ArtifactRecord, type TemplateRecord } from "../../../domain/index.ts";
import { Demand } from "./demand.ts";
import { isPublished } from "./frozen-replicas.ts";
import type { MadeReplicas } from "./made-replicas.ts";
import { planReplica, type ReplicaPlan } from "./replica-plan.ts";
import type { ReplicaDeps } from "./deps.ts";

export class ReplicaNeeds {
  readonly demand: Demand;
  /** Templates whose replica is to be made now, whatever became of earlier attempts. */
  readonly awaited = new Set<string>();
  /** Templates whose last work has failed, and is to be repeated. */
  readonly failed = new Set<string>();
  readonly #deps: ReplicaDeps;
  readonly #made: MadeReplicas;

  constructor(deps: ReplicaDeps, made: MadeReplicas) {
    this.#deps = deps;
    this.#made = made;
    this.demand = new Demand(deps.clock);
  }

  /**
   * Lists the templates of which this node may have to make or remove a replica. A repeated id
   * comes as undefined: skipping thousands in a row would make one turn long.
   */
  *list(): Iterable<string | undefined> {
    const { catalog, facts } = this.#deps;
    const seen = new Set<string>();
    const once = (id: string): string | undefined => {
      if (seen.has(id)) return undefined;
      seen.add(id);
      return id;
    };
    for (const id of this.#made.ids()) yield once(id);
    for (const { id } of catalog.list("template")) yield once(id);
    for (const { id } of catalog.list("replica", { owner: facts.nodeId })) yield once(id);
  }

  wanted(templateId: string): TemplateRecord | undefined {
    const template = this.#deps.records.get("template", templateId);
    const isWanted = template && (this.isHolder(template) || this.demand.has(templateId));
    return isWanted === true ? template : undefined;
  }

  isHolder(template: TemplateRecord): boolean {
    return template.desired_nodes.includes(this.#deps.facts.nodeId);
  }

  /** Reports whether other nodes have the files of a snapshot that should be here. */
  canFetch(id: string): boolean {
    const { artifact_id: rootfs = "", frozen } = this.wanted(id) ?? {};
    if (frozen === undefined || this.#made.isForeign(id)) return false;
    const isThere = this.#deps.records.get("artifact", rootfs)?.status === "READY";
    return isThere && isPublished(this.#deps, frozen);
  }

  /** @param retry whether the pause after a failure counts as over */
  plan(id: string, retry: "due" | "later" = "due"): ReplicaPlan {
    const { records, facts, inUse } = this.#deps;
    const wanted = this.wanted(id);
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
      isAwaited: this.awaited.has(id),
      retry: this.failed.has(id) ? retry : "none",
    });
  }

  /**
   * A holder has to have the whole root filesystem. So has the node of a sandbox's snapshot, once
   * no on-demand template keeps copies of it.
   */
  #mustComplete(template: TemplateRecord, artifact: ArtifactRecord | undefined): boolean {
    const { store, facts, onDemand, isHeldElsewhere } = this.#deps;
    if (artifact?.status !== "READY" || !this.isHolder(template)) return false;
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
    return !isDeleted && this.#made.findKept(id) !== undefined;
  }

  #canRepair(id: string, artifact: ArtifactRecord | undefined): boolean {
    const { store, isHeldElsewhere } = this.#deps;
    if (this.#made.whyUnusable(id) === undefined || this.#made.isForeign(id)) return false;
    const isHere = store.find(artifact?.artifact_id ?? "") !== undefined;
    return artifact?.status === "READY" && !isHere && isHeldElsewhere(artifact);
  }
}
