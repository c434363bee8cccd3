/** Makes the replica of an on-demand template when a sandbox needs it, and lets unused ones go. */
import {
  AppError,
  wantedGeneration,
  effectiveCompat,
  isErrorCode,
  startsOnDemand,
  untilAborted,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { MadeReplicas, MadeReplica } from "./made-replicas.ts";
import type { ReplicaDeps } from "./deps.ts";
import type { ReplicaNeeds } from "./replica-needs.ts";
import type { ReplicaQueue } from "./replica-queue.ts";

export class OnDemandReplicas {
  readonly #deps: ReplicaDeps;
  readonly #made: MadeReplicas;
  readonly #needs: ReplicaNeeds;
  readonly #work: ReplicaQueue;
  /** By template id: the work that the starts of sandboxes wait for. */
  readonly #preparing = new Map<string, Promise<MadeReplica>>();

  constructor(deps: ReplicaDeps, made: MadeReplicas, needs: ReplicaNeeds, work: ReplicaQueue) {
    this.#deps = deps;
    this.#made = made;
    this.#needs = needs;
    this.#work = work;
  }

  /**
   * Returns the replica for a new sandbox. Makes it first if the template is on demand, and the
   * replica is missing, stale or of an earlier generation.
   * @throws AppError template_has_no_ready_replica, the error of the attempt; the signal's reason
   */
  async forSandbox(templateId: string, signal?: AbortSignal): Promise<MadeReplica> {
    const template = this.#onDemandRecord(templateId);
    if (template !== undefined) this.#needs.demand.note(templateId);
    if (template === undefined || this.#isCurrent(template)) return this.#requireMade(templateId);
    const preparing =
      this.#preparing.get(templateId) ??
      this.#prepare(templateId).finally(() => this.#preparing.delete(templateId));
    this.#preparing.set(templateId, preparing);
    return untilAborted(preparing, signal);
  }

  /** Keeps the replica for a while after a sandbox of the template has started or ended. */
  noteUse(id: string): void {
    if (this.#made.has(id) && this.#onDemandRecord(id) !== undefined) this.#needs.demand.note(id);
  }

  /** The template's record, if this node may make a replica of it for a sandbox. */
  #onDemandRecord(templateId: string): TemplateRecord | undefined {
    const { records, facts, nodeIp } = this.#deps;
    const template = records.get("template", templateId);
    const node = {
      node_id: facts.nodeId,
      node_ip: nodeIp,
      architectures: facts.get("node", facts.nodeId)?.architectures,
    };
    return template !== undefined && startsOnDemand(template, node) ? template : undefined;
  }

  expire(maxKept?: number): string[] {
    const isBusy = (id: string) => this.#work.running(id) !== undefined || this.#deps.inUse(id);
    const expired = this.#needs.demand.expire(isBusy, maxKept);
    for (const id of expired) this.#work.consider(id);
    return expired;
  }

  /** Removes an unused replica now, unless this node is a holder. Waits for no other work. */
  async dropUnwanted(id: string): Promise<void> {
    this.#needs.demand.forget(id);
    this.#work.consider(id);
    if (this.#work.planOf(id) === "remove") await this.#work.running(id);
  }

  /** Reports whether the replica is READY, fits this node's versions, and is not being removed. */
  #isUsable(id: string): boolean {
    const { facts } = this.#deps;
    const replica = facts.get("replica", id);
    if (replica?.status !== "READY" || !this.#made.has(id)) return false;
    const node = facts.get("node", facts.nodeId);
    return this.#work.planOf(id) !== "remove" && effectiveCompat(replica, node) !== "STALE";
  }

  /** A holder's earlier generation serves during a redo, as for other templates. */
  #isCurrent(template: TemplateRecord): boolean {
    const { template_id: id } = template;
    const generation = wantedGeneration(template, this.#deps.facts.nodeId);
    const mayServe =
      this.#needs.isHolder(template) || this.#made.get(id)?.generation === generation;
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
    const plan = this.#work.planOf(id);
    if (plan !== "make") this.#needs.awaited.add(id);
    // Fetching the rest of an image may take long, and continues where it has stopped.
    if (plan === "complete") this.#work.queue.abort(id, new AppError("job_cancelled"));
    this.#work.consider(id);
    do await this.#work.running(id);
    while (this.#work.running(id) !== undefined && this.#work.planOf(id) !== "complete");
    this.#needs.awaited.delete(id);
    if (this.#isUsable(id)) return this.#requireMade(id);
    const { error_code = "", error_message } = facts.get("replica", id) ?? {};
    const why = error_message ?? "its image is being built again, or it is being deleted";
    this.#needs.demand.forget(id);
    this.#work.consider(id);
    throw new AppError(
      isErrorCode(error_code) ? error_code : "template_has_no_ready_replica",
      `template ${id} cannot start on ${facts.nodeId}: ${why}`,
    );
  }
}
